package nats

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/receive/outage"
)

var errVanished = errors.New("the durable consumer was deleted, so events may be lost " +
	"(hint: add it again, or restart this process to create it; " + advice.RepairAtProducer + ")")

// errPendingLimit says that the server, the account or the stream allows fewer unacknowledged messages.
var errPendingLimit = &jetstream.APIError{ErrorCode: 10121}

// create creates the durable consumer at the start, and in a stream that has replaced the former one.
// A consumer that was deleted by itself is left to the operator: a new one would lack its settings,
// and would hide that a stream with interest retention has dropped its messages. A user who may not
// read the stream's information cannot tell the two apart, and gets a new consumer in both cases.
func (c *Client) create(ctx context.Context) (jetstream.Consumer, error) {
	js, again := c.cfg.JetStream, c.info != nil
	var unknown error // why it is not known whether the stream was replaced
	if again {
		var stream *jetstream.StreamInfo
		stream, unknown = c.streamInfo(ctx, silence)
		if unknown == nil && !stream.Created.After(c.info.Created) {
			return nil, errVanished
		}
	}
	wanted := c.cfg.wanted(!c.cfg.Shared && pins(js.Conn().ConnectedServerVersion()))
	source, err := js.CreateConsumer(ctx, c.cfg.Stream, wanted)
	if errors.Is(err, errPendingLimit) {
		wanted.MaxAckPending = 0 // the server then applies its limit
		source, err = js.CreateConsumer(ctx, c.cfg.Stream, wanted)
	}
	if err != nil {
		return nil, err
	}
	log := outage.Logger(ctx).With("stream", c.cfg.Stream, "durable", c.cfg.Consumer)
	switch {
	case unknown != nil:
		log.Warn("durable consumer created again: it was deleted, or its stream was replaced", "error", unknown,
			"hint", "allow publishing to $JS.API.STREAM.INFO."+c.cfg.Stream+" to tell the two apart; "+advice.RepairAtProducer)
	case again:
		log.Warn("durable consumer created again: its stream was replaced", "hint", advice.RepairAtProducer)
	default:
		log.Info("durable consumer created")
	}
	c.checkSubjects(ctx)
	return source, nil
}

// streamInfo has a time limit, because a user without the permission gets no answer.
func (c *Client) streamInfo(ctx context.Context, limit time.Duration) (*jetstream.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	stream, err := c.cfg.JetStream.Stream(ctx, c.cfg.Stream)
	if err != nil {
		return nil, fmt.Errorf("look up the stream: %w", err)
	}
	return stream.CachedInfo(), nil
}

// checkSubjects warns of configured subjects that the stream does not take. Servers accept such a
// filter since 2.10.
func (c *Client) checkSubjects(ctx context.Context) {
	if len(c.cfg.Subjects) == 0 {
		return
	}
	stream, err := c.streamInfo(ctx, 2*time.Second)
	if err != nil {
		return
	}
	have := stream.Config
	if have.Mirror != nil || len(have.Sources) > 0 || have.SubjectTransform != nil { // it stores other subjects than it lists
		return
	}
	for _, filter := range c.cfg.Subjects {
		if !slices.ContainsFunc(have.Subjects, func(subject string) bool { return overlap(filter, subject) }) {
			outage.Logger(ctx).Warn("the stream takes no such subject", "stream", c.cfg.Stream, "subject", filter,
				"hint", "check its spelling; the stream takes "+strings.Join(have.Subjects, ", "))
		}
	}
}

// overlap reports whether some subject matches both patterns.
func overlap(a, b string) bool {
	x, y := strings.Split(a, "."), strings.Split(b, ".")
	for i := range min(len(x), len(y)) {
		switch {
		case x[i] == ">" || y[i] == ">":
			return true
		case x[i] != y[i] && x[i] != "*" && y[i] != "*":
			return false
		}
	}
	return len(x) == len(y)
}
