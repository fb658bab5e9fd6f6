package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Config says what to receive. Connect, Group and Topics are required; the zero value
// of each other field is its default.
type Config struct {
	// Connect returns the options of franz-go with which the cluster is reached. The
	// method ClientOptions of a broker/kafka.Config is such a function: URL, TLS and
	// login are then those of the relay's broker, secrets in files included. Other
	// options may be among them, kgo.InstanceID and kgo.ConsumeResetOffset for example;
	// a new group begins with the oldest event otherwise.
	Connect func() ([]kgo.Opt, error)
	// Group is the consumer group's name. Keep it when you deploy.
	Group string
	// Topics are those to receive.
	Topics []string
	// Start is the time from which a partition is read if the group has no offset for it.
	// Default: its oldest event.
	Start time.Time
	// SessionTimeout is after what silence a member's partitions are given to others:
	// how long events stand still after a kill. The cluster allows 6s and more, if it is
	// not set up otherwise. Default 10s.
	SessionTimeout time.Duration
	// HandOver is how long a partition that goes to another member waits for handlers
	// that run. Nothing is received in that time. Default 20s.
	HandOver time.Duration
}

func (c Config) withDefaults() Config {
	c.SessionTimeout = cmp.Or(c.SessionTimeout, 10*time.Second)
	c.HandOver = cmp.Or(c.HandOver, 20*time.Second)
	return c
}

func (c Config) validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf("kafka consumer: "+format, args...)) }
	if c.Connect == nil {
		bad("connect: none given (hint: the method ClientOptions of a broker/kafka.Config)")
	} else if _, err := c.Connect(); err != nil {
		bad("connect: %w", err)
	}
	if c.Group == "" {
		bad("group: empty")
	}
	if len(c.Topics) == 0 {
		bad("topics: none given")
	}
	if c.SessionTimeout < 0 || c.HandOver < 0 {
		bad("negative duration")
	}
	return errors.Join(errs...)
}

// commit is how often positions are written. What was applied since comes again after a
// kill.
const commit = time.Second

// options are those of a member of the group.
func (c *Config) options(g *group) ([]kgo.Opt, error) {
	own, err := c.Connect()
	if err != nil {
		return nil, err
	}
	options := []kgo.Opt{
		kgo.FetchMaxBytes(16 << 20),                  // buffered for each server, beside what is in hand
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), // of producers that have transactions
	}
	if !c.Start.IsZero() {
		options = append(options, kgo.ConsumeStartOffset(kgo.NewOffset().AfterMilli(c.Start.UnixMilli())), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	}
	options = append(options, own...)
	return append(options,
		kgo.ConsumerGroup(c.Group), kgo.ConsumeTopics(c.Topics...), kgo.Balancers(kgo.CooperativeStickyBalancer()),
		kgo.SessionTimeout(c.SessionTimeout), kgo.HeartbeatInterval(c.SessionTimeout/5), kgo.RebalanceTimeout(c.HandOver+time.Minute),
		kgo.AutoCommitMarks(), kgo.AutoCommitInterval(commit),
		kgo.BlockRebalanceOnPoll(), // between a poll and the note of what it brought
		kgo.AdjustFetchOffsetsFn(g.begin), kgo.OnPartitionsRevoked(g.revoked), kgo.OnPartitionsLost(g.lost),
	), nil
}
