package nats

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// Log lets a consumer read messages again. Its result is internal to Postrider.
func (c *Client) Log() sourcelog.Log { return &streamLog{client: c} }

// streamLog gets single messages from the stream, and so needs no consumer of its own.
type streamLog struct {
	client   *Client
	stream   jetstream.Stream
	subjects []string
	// The sequence numbers and the bytes for each message of the last read. Both are 0 before the first.
	spacing int64
	size    int
}

func (c Config) partitionName() string { return "nats/" + c.Stream + "/" + c.Consumer }

// filters returns a consumer's sorted subjects, or none if it takes all.
func filters(cfg jetstream.ConsumerConfig) []string {
	if cfg.FilterSubject != "" {
		return []string{cfg.FilterSubject}
	}
	return slices.Sorted(slices.Values(cfg.FilterSubjects))
}

func (l *streamLog) Client() any { return l.client }

// Close leaves the connection to the client.
func (*streamLog) Close() {}

// Partitions fails for a durable consumer that delivers only the last message of each subject, so no
// position is kept for it. A stream with work-queue or interest retention deletes the acknowledged
// messages, which therefore cannot be read again after a restore.
func (l *streamLog) Partitions(ctx context.Context) ([]sourcelog.Partition, error) {
	if err := l.open(ctx); err != nil {
		return nil, fmt.Errorf("stream %q: %w", l.client.given.Stream, err)
	}
	durable, err := l.stream.Consumer(ctx, l.client.given.Consumer)
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	stream, info := l.stream.CachedInfo(), durable.CachedInfo()
	if info.Config.DeliverPolicy == jetstream.DeliverLastPerSubjectPolicy {
		return nil, errors.New("the durable consumer skips all but the last message of each subject")
	}
	l.subjects = filters(info.Config)
	p := sourcelog.Partition{
		Name: l.client.given.partitionName(), Topic: l.client.given.Stream, First: max(int64(stream.State.FirstSeq), 1), End: int64(stream.State.LastSeq) + 1,
		Trimmed: stream.State.FirstSeq > 1, Acked: sourcelog.Unknown, Backlog: int64(info.NumPending) + int64(info.NumAckPending),
		Progressed: info.AckFloor.Consumer > 0,
		// Under the other policies, the acknowledgements of other consumers remove messages all the time.
		Counted: len(l.subjects) == 0 || stream.Config.Retention == jetstream.LimitsPolicy,
	}
	if stream.State.Msgs == 0 || !stream.State.FirstTime.Before(stream.Created) { // otherwise it is a copy, with the old numbers
		p.Epoch = max(stream.Created.UnixMilli(), 0)
	}
	switch {
	case !p.Counted:
	case p.Backlog == 0 && len(l.subjects) > 0: // the rest has other subjects
		p.Acked = p.End
	case info.NumAckPending == 0:
		p.Acked = int64(info.Delivered.Stream) + 1
	case info.AckFloor.Consumer > 0:
		p.Acked = int64(info.AckFloor.Stream) + 1
	}
	if len(l.subjects) == 0 {
		l.subjects = []string{">"}
	}
	return []sourcelog.Partition{p}, nil
}

// open refreshes the stream's state. At first, it also makes sure that the user may get messages.
func (l *streamLog) open(ctx context.Context) error {
	js, err := l.client.conn.open(l.client.given)
	if err != nil {
		return err
	}
	stream, err := js.Stream(ctx, l.client.given.Stream)
	if err != nil {
		return err
	}
	stream.CachedInfo().Config.AllowDirect = false // a replica that lags would deny that a message exists
	if l.stream == nil {
		if _, err := stream.GetMsg(ctx, math.MaxInt64); !errors.Is(err, jetstream.ErrMsgNotFound) && err != nil {
			return err
		}
	}
	l.stream = stream
	return nil
}

// next returns the subject's first message at or after from. If there is none, its sequence is beyond all.
func (l *streamLog) next(ctx context.Context, subject string, from int64) (*jetstream.RawStreamMsg, error) {
	m, err := l.stream.GetMsg(ctx, uint64(from), jetstream.WithGetMsgSubject(subject))
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return &jetstream.RawStreamMsg{Sequence: math.MaxInt64}, nil
	}
	return m, err
}

// Locate bisects the stream, because servers before 2.11 cannot get a message by its time.
func (l *streamLog) Locate(ctx context.Context, p sourcelog.Partition, t time.Time) (int64, error) {
	low, high := p.First, p.End
	for low < high {
		middle := low + (high-low)/2
		switch m, err := l.next(ctx, ">", middle); {
		case err != nil:
			return 0, err
		case int64(m.Sequence) < high && m.Time.Before(t):
			low = int64(m.Sequence) + 1
		default:
			high = middle
		}
	}
	return low, nil
}
