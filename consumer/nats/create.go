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

// errPendingLimit says that the server, the account or the stream allows fewer unacknowledged messages.
var errPendingLimit = &jetstream.APIError{ErrorCode: 10121}

// create creates the durable consumer whenever it is missing, as a restart of the process would.
// One that has existed may have taken messages with it, which is reported.
func (c *Client) create(ctx context.Context) (jetstream.Consumer, error) {
	js := c.cfg.JetStream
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
	if c.info != nil {
		log.Error("durable consumer created again: it was deleted, or its stream was replaced, so events may be lost", "hint", advice.RepairAtProducer)
	} else {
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
