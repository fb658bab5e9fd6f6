package redis

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// Log lets a consumer read messages again. Its result is internal to Postrider.
func (c *Client) Log() sourcelog.Log { return &streamLog{client: c, cfg: c.cfg} }

// streamLog reads ranges of the stream.
type streamLog struct {
	client *Client
	cfg    Config
	conn   connection
}

// An offset is an id's milliseconds, followed by this many bits of its sequence number.
const sequenceBits = 20

// offsetOf returns [sourcelog.Unknown] for an id that does not fit.
func offsetOf(id string) int64 {
	left, right, _ := strings.Cut(id, "-")
	millis, millisErr := strconv.ParseUint(left, 10, 62-sequenceBits)
	sequence, sequenceErr := strconv.ParseUint(right, 10, sequenceBits)
	if millisErr != nil || sequenceErr != nil {
		return sourcelog.Unknown
	}
	return int64(millis<<sequenceBits | sequence)
}

func idAt(offset int64) string {
	return fmt.Sprintf("%d-%d", offset>>sequenceBits, offset&(1<<sequenceBits-1))
}

func (c Config) partitionName() string {
	return "redis/" + url.PathEscape(c.Stream) + "/" + c.Group
}

func (c Config) record(entry any) sourcelog.Record {
	id := at[string](entry, 0)
	r := sourcelog.Record{Delivery: consumer.Delivery{Message: decode(at[[]any](entry, 1)), Topic: c.Stream, Position: id}, Offset: offsetOf(id)}
	r.Delivery.Properties = repeated(at[[]any](entry, 1), r.Delivery.Message)
	if r.Offset != sourcelog.Unknown {
		r.Delivery.Time = time.UnixMilli(r.Offset >> sequenceBits)
	}
	return r
}

func (l *streamLog) Client() any { return l.client }

func (l *streamLog) Close() { l.conn.close() }

func (l *streamLog) eval(ctx context.Context, script string, args ...any) (reply []any, err error) {
	if err := l.conn.open(ctx, l.cfg); err != nil {
		return nil, err
	}
	err = l.conn.do(ctx, func(ctx context.Context, client *goredis.Client) (err error) {
		reply, err = client.Eval(ctx, script, []string{l.cfg.Stream}, args...).Slice()
		return err
	})
	if err != nil {
		l.conn.drop()
	}
	return reply, err
}

// stateSource returns the stream's first and last id, the group's last id, pending entries, lag and
// first pending id, and the number of entries that were removed.
const stateSource = `
local function record(list)
  local fields = {}
  for i = 1, #list, 2 do fields[list[i]] = list[i + 1] end
  return fields
end
if redis.call('EXISTS', KEYS[1]) == 0 then return {} end
local stream = record(redis.call('XINFO', 'STREAM', KEYS[1]))
for _, list in ipairs(redis.call('XINFO', 'GROUPS', KEYS[1])) do
  local group, first = record(list), stream['first-entry']
  if group.name == ARGV[1] then
    local oldest = redis.call('XPENDING', KEYS[1], ARGV[1])[2] or ''
    return {first and first[1] or '', stream['last-generated-id'], group['last-delivered-id'], group.pending, group.lag or 0, oldest,
      (stream['entries-added'] or 0) - stream.length}
  end
end
return {}`

// Partitions fails for a stream whose entry ids are not in Redis's default form, a time with a sequence
// number. A consumer keeps no position for such a stream, and cannot read it again after a restore.
func (l *streamLog) Partitions(ctx context.Context) ([]sourcelog.Partition, error) {
	state, err := l.eval(ctx, stateSource, l.cfg.Group)
	if len(state) == 0 {
		return nil, err
	}
	first, last, pending := at[string](state, 0), at[string](state, 1), at[int64](state, 3)
	if offsetOf(last) == sourcelog.Unknown {
		return nil, fmt.Errorf("the entry id %s is not a time with a sequence number below %d", last, 1<<sequenceBits)
	}
	p := sourcelog.Partition{
		Name: l.cfg.partitionName(), Topic: l.cfg.Stream, First: max(offsetOf(first), 0), End: offsetOf(last) + 1,
		Acked: offsetOf(at[string](state, 5)), Backlog: pending + at[int64](state, 4), Trimmed: at[int64](state, 6) > 0,
	}
	if first == "" {
		p.First = p.End
	}
	if pending == 0 {
		p.Acked = offsetOf(at[string](state, 2)) + 1
	}
	p.Progressed = p.Acked > p.First
	return []sourcelog.Partition{p}, nil
}

// rangeSource returns the entries between two ids, up to a number and a size.
const rangeSource = `
local entries, from, size = {}, ARGV[1], 0
while #entries < tonumber(ARGV[3]) and size < tonumber(ARGV[4]) do
  local entry = redis.call('XRANGE', KEYS[1], from, ARGV[2], 'COUNT', 1)[1]
  if not entry then break end
  entries[#entries + 1], from = entry, '(' .. entry[1]
  for _, field in ipairs(entry[2]) do size = size + #field end
end
return entries`

func (l *streamLog) Read(ctx context.Context, _ sourcelog.Partition, from, to int64, limit int) (records []sourcelog.Record, next int64, _ error) {
	entries, err := l.eval(ctx, rangeSource, idAt(from), idAt(to-1), min(limit, maxRead), sourcelog.ReadBytes)
	next = to
	for _, entry := range entries {
		r := l.cfg.record(entry)
		if r.Offset == sourcelog.Unknown {
			return nil, 0, fmt.Errorf("the entry id %s has a sequence number above %d", r.Delivery.Position, 1<<sequenceBits-1)
		}
		records, next = append(records, r), r.Offset+1
	}
	return records, next, err
}

func (*streamLog) Locate(_ context.Context, p sourcelog.Partition, t time.Time) (int64, error) {
	return min(max(max(t.UnixMilli(), 0)<<sequenceBits, p.First), p.End), nil
}
