package kafka

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay"
)

// feed sends a leader one batch of each of its partitions at a time.
func (c *call) feed(ctx context.Context, leader int32, parts []*part) {
	for {
		req := kmsg.NewPtrProduceRequest()
		req.Acks = -1 // all in-sync replicas
		req.TimeoutMillis = patience(ctx)
		var sent []*part
		size := c.requestOverhead()
		for _, p := range parts {
			if p.moved != nil || !p.fill(c) {
				continue
			}
			grown := size + p.overhead() + len(p.batch.raw)
			if len(sent) > 0 && grown > c.limit {
				continue
			}
			size, p.batch.fault = grown, nil // only its last request counts
			sent = append(sent, p)
			add(req, p)
		}
		if len(sent) == 0 {
			return
		}
		resp, err := req.RequestWith(ctx, c.client.Broker(int(leader)))
		if err != nil {
			c.unanswered(ctx, sent, size, err)
			continue
		}
		c.answered(sent, resp)
	}
}

// patience is for how long a leader may wait for the replicas, in milliseconds: a
// little less than the call, so that its answer still comes.
func patience(ctx context.Context) int32 {
	left := 30 * time.Second
	if deadline, ok := ctx.Deadline(); ok {
		left = time.Until(deadline) * 9 / 10
	}
	return int32(max(left, time.Millisecond).Milliseconds())
}

func add(req *kmsg.ProduceRequest, p *part) {
	one := kmsg.NewProduceRequestTopicPartition()
	one.Partition, one.Records = int32(p.partition), p.batch.raw
	for i := range req.Topics {
		if req.Topics[i].Topic == p.topic {
			req.Topics[i].Partitions = append(req.Topics[i].Partitions, one)
			return
		}
	}
	topic := kmsg.NewProduceRequestTopic()
	topic.Topic, topic.Partitions = p.topic, append(topic.Partitions, one)
	req.Topics = append(req.Topics, topic)
}

// unanswered handles a request without an answer. As long as the call lasts, its
// batches are offered once more, to whoever leads then, with the same sequence
// numbers: a leader that has one already says so.
func (c *call) unanswered(ctx context.Context, sent []*part, size int, err error) {
	known := beforeSending(err)
	for _, p := range sent {
		p.batch.doubt = p.batch.doubt || !known
		switch {
		case c.b.isClosed():
			p.giveUp(c, relay.Unavailable(errClosed))
		case ctx.Err() != nil:
			p.cutOff(c, fmt.Errorf("publish to kafka, topic %q: no answer: %w", p.name, context.Cause(ctx)))
		case known:
			p.moved = c.b.connectError(ctx, err)
		default:
			p.moved = fmt.Errorf("publish to kafka, topic %q: connection lost before the answer: %w", p.name, err)
		}
	}
	givenUp := sent[len(sent)-1].batch == nil
	if !known && !givenUp && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.suspectSize(ctx, sent, size)
	}
}

// answered handles the answer for each batch.
func (c *call) answered(sent []*part, resp *kmsg.ProduceResponse) {
	answers := map[place]*kmsg.ProduceResponseTopicPartition{}
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			answers[place{t.Topic, int(t.Partitions[j].Partition)}] = &t.Partitions[j]
		}
	}
	for _, p := range sent {
		if answer := answers[p.place]; answer != nil {
			c.answer(p, answer)
			continue
		}
		p.batch.doubt = true
		p.giveUp(c, fmt.Errorf("publish to kafka, topic %q: an answer without partition %d", p.name, p.partition))
	}
}

// answer handles the answer for one batch.
func (c *call) answer(p *part, answer *kmsg.ProduceResponseTopicPartition) {
	code := kerr.TypedErrorForCode(answer.ErrorCode)
	says := verdictOn(code)
	switch doubt := p.batch.doubt; {
	case code == kerr.DuplicateSequenceNumber && !doubt, // of what? It was sent once
		doubt && (says == tooLarge || says == invalid): // the copy sent before may be stored under these numbers
		says = unsure
	}
	switch says {
	case stored:
		p.accepted(c)
	case elsewhere:
		p.batch.doubt = true // a leader says the same when it is replaced while it waits for the replicas
		p.moved = relay.Unavailable(answerError(p.name, code))
	case unsure:
		p.batch.doubt = true
		p.giveUp(c, answerError(p.name, code))
	case refused:
		p.giveUp(c, relay.Unavailable(answerError(p.name, code)))
	case tooLarge:
		if len(p.batch.events) > 1 { // together: the topic's limit is below ours
			p.about.room.Store(int64(len(*p.batch.buffer) / 2))
			p.takeBack(c)
			return
		}
		c.refuse(p, 0, code)
	case invalid:
		c.invalid(p, answer, code)
	}
}

// invalid finds out which events a batch was refused for. Newer brokers say it;
// else the batch is cut into halves until the event is alone.
func (c *call) invalid(p *part, answer *kmsg.ProduceResponseTopicPartition, code *kerr.Error) {
	n := len(p.batch.events)
	if n == 1 {
		c.refuse(p, 0, code)
		return
	}
	if len(answer.ErrorRecords) > 0 {
		if first := int(answer.ErrorRecords[0].RelativeOffset); first >= 0 && first < n {
			c.refuse(p, first, code)
			return
		}
	}
	p.most = n / 2
	p.takeBack(c)
}

// refuse fails one event of the batch; the others are sent again, but for those that waited behind it.
//
// Kafka itself calls a record invalid if a compacted topic misses its key, which no retry mends.
// Confluent and Redpanda also do so until the record's schema is registered.
func (c *call) refuse(p *part, which int, code *kerr.Error) {
	i, err := p.batch.events[which], answerError(p.name, code)
	if code == kerr.InvalidRecord && c.events[i].Key != "" {
		err = relay.Rejected(relay.Hint(err, "if the topic validates schemas, register the event's schema, and send it in that format"))
	} else {
		err = relay.Permanent(err)
	}
	if code == kerr.MessageTooLarge || code == kerr.RecordListTooLarge {
		err = errclass.TooLarge(err)
	}
	p.fail(c, i, err)
	p.batch.events = slices.Delete(p.batch.events, which, which+1)
	p.takeBack(c)
}
