package redis

import (
	"context"
	"errors"
	"time"

	goredis "github.com/redis/go-redis/v9"
)

// A run is a sequence of events of one key and one stream that a script stores in one atomic
// step. A transaction would not do, because it continues after a command that fails.
//
// The script stops at the first failure, and returns how many events it has stored, and the last id.
// It explains nothing: an event that it could not store is sent again as a plain XADD, whose answer is
// classified as any other. ARGV has each event's arguments after their number.
const runScript = `local stored, at, id = 0, 1, ''
local function add(last) id = redis.call('XADD', KEYS[1], unpack(ARGV, at + 1, last)) end
while at <= #ARGV do
	local last = at + ARGV[at]
	if not pcall(add, last) then break end
	stored, at = stored + 1, last + 1
end
return {stored, id}`

const (
	// With more than runKeys keys in a turn, a pipeline costs the server less than scripts do.
	// A distant server would be idle meanwhile, so it gets runs for one key in each runWait of the round trip.
	// That is 50 keys for each millisecond, such as 100 keys at 2 ms.
	runKeys = 16
	runWait = 20 * time.Microsecond
	// A script blocks the server, so runEvents and a key's share of maxPipeline keep it to about a millisecond.
	runEvents = 128
	// runArguments is the most that ElastiCache Serverless takes in one request.
	runArguments = 3999
	// scriptRest is how long no script is sent after a server has refused one.
	scriptRest = 10 * time.Minute
)

var errRunRefused = errors.New("the script stored no event")

// run returns the command that stores event i with its successors, or nil if the event is to be
// sent alone. xadd is the event's own command.
func (b *Broker) run(l *link, c *call, w *writer, i int32, xadd []any) []any {
	mostKeys := max(runKeys, int(l.roundTrip.Get()/runWait))
	if c.singly || len(c.turn) > mostKeys || c.chains.Next(i) < 0 {
		return nil
	}
	if at := b.scriptsRefused.Load(); at != nil && time.Since(*at) < scriptRest {
		return nil
	}
	runBytes := maxPipeline / max(runKeys, len(c.turn))
	stream, size, events := c.events[i].Destination, sizeOf(&c.events[i]), 1
	command := append([]any{"EVAL", runScript, 1, stream, len(xadd) - 2}, xadd[2:]...)
	for i = c.chains.Next(i); i >= 0 && events < runEvents; i = c.chains.Next(i) {
		e := &c.events[i]
		if size += sizeOf(e); size > runBytes || e.Destination != stream {
			break
		}
		next, err := w.xadd(&b.cfg, e)
		if err != nil { // it fails in its own turn
			break
		}
		if len(command)+len(next)-1 > runArguments {
			break
		}
		command, events = append(append(command, len(next)-2), next[2:]...), events+1
	}
	if events == 1 {
		return nil
	}
	return command
}

// runOutcome returns the outcome of the first event of a run, and notes how far the run came.
func (b *Broker) runOutcome(ctx context.Context, l *link, c *call, first int32, run *goredis.SliceCmd) error {
	var stored int64
	answer, err := run.Result()
	if len(answer) > 0 {
		stored, _ = answer[0].(int64)
	}
	if isOtherServer(err) {
		return b.outcome(ctx, l, &c.events[first], err)
	}
	_, moved := goredis.IsMovedError(err)
	if err == nil {
		b.scriptsRan.Store(true)
	} else if goredis.HasErrorPrefix(err, "NOPERM") || !b.scriptsRan.Load() && l.up.Load() && !moved {
		b.scriptsRefused.Store(new(time.Now())) // a proxy may refuse in any words, or by hanging up
	}
	if err != nil && (!isAnswer(err) || !l.up.Load()) {
		return b.outcome(ctx, l, &c.events[first], err)
	}
	if stored == 0 {
		return errRunRefused
	}
	for range stored - 1 {
		c.reached[first] = c.chains.Next(c.reached[first])
	}
	return nil
}

// lastID returns the id of the last entry that a run or an XADD has made.
func lastID(cmd goredis.Cmder) (id string) {
	switch cmd := cmd.(type) {
	case *goredis.StringCmd:
		id = cmd.Val()
	case *goredis.SliceCmd:
		id, _ = cmd.Val()[len(cmd.Val())-1].(string)
	}
	return id
}
