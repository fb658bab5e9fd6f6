package kafka_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	broker "github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/consumer/kafka"
	"github.com/postrider/postrider/internal/receive/outage"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// TestSilence_ConnectionsAreReplaced: connections that stay open while nothing arrives
// any more are given up, and messages come by new ones.
func TestSilence_ConnectionsAreReplaced(t *testing.T) {
	t.Parallel()
	s := newSource(t, 1)
	s.send(t, "k", "0")
	m := s.open(t, func(c *kafka.Config) {
		connect := c.Connect
		c.Connect = func() ([]kgo.Opt, error) {
			options, err := connect()
			return append(options, kgo.RequestTimeoutOverhead(time.Second)), err
		}
	})
	ack(t, receive(t, m, 1)...)
	m.lines.mute()
	s.send(t, "k", "1")
	ack(t, receive(t, m, 1)...)
}

// TestTrouble_IsReported: Receive says why nothing comes, and goes on by itself.
func TestTrouble_IsReported(t *testing.T) {
	t.Parallel()
	s := newSource(t, 1)
	missing := s.topic + "-missing"
	m := s.open(t, func(c *kafka.Config) { c.Topics = []string{missing} })
	err := trouble(t, m, "hint: ")
	if !errors.Is(err, kerr.UnknownTopicOrPartition) || !strings.Contains(err.Error(), missing) {
		t.Errorf("missing topic: %v", err)
	}
	makeTopic(t, s.server, missing, 1)
	s.topic = missing
	s.send(t, "k", "0")
	ack(t, receive(t, m, 1)...)

	closed := testenv.UnusedAddr(t)
	away := s.open(t, func(c *kafka.Config) { c.Connect = broker.Config{URL: "kafka://" + closed}.ClientOptions })
	_ = trouble(t, away, closed)
}

func TestTrouble_AMissingTopicBesideABusyOne(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newSource(t, 1)
	missing := s.topic + "-missing"
	s.send(t, "k", "0")
	m := s.open(t, func(c *kafka.Config) { c.Topics = []string{s.topic, missing} })
	source := outage.Tracker{Log: slog.New(slog.DiscardHandler)}
	receiveOne := func() {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		ctx, stop := source.Await(ctx)
		defer stop()
		for ctx.Err() == nil {
			if got, err := m.Receive(ctx, 1); err == nil {
				source.Succeed()
				ack(t, got...)
				return
			}
		}
		t.Fatal("the existing topic is not read")
	}
	receiveOne()
	if !strings.Contains(source.Cause(), missing) {
		t.Errorf("the source's error is %q", source.Cause())
	}
	makeTopic(t, s.server, missing, 1)
	testutil.Eventually(t, "the outage ends", func() bool {
		s.send(t, "k", "1")
		receiveOne()
		return source.Cause() == ""
	})
}

// trouble returns the first error of Receive that has a text. Others may come before it:
// the group's coordinator may still be loading.
func trouble(t testing.TB, m *member, text string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for {
		got, err := m.Receive(ctx, 1)
		if err == nil || ctx.Err() != nil {
			t.Fatalf("%d messages, %v; want an error with %q", len(got), err, text)
		}
		if strings.Contains(err.Error(), text) {
			return err
		}
		t.Log(err)
	}
}

// TestTrouble_TheClusterMoves: when nothing answers for longer than a session, Connect
// is asked where the cluster is now.
func TestTrouble_TheClusterMoves(t *testing.T) {
	t.Parallel()
	s := newSource(t, 1)
	s.send(t, "k", "0")
	asked := 0
	m := s.open(t, func(c *kafka.Config) {
		there, closed := c.Connect, testenv.UnusedAddr(t)
		c.Connect = func() ([]kgo.Opt, error) {
			if asked++; asked <= 2 { // by New and by the first Receive
				return broker.Config{URL: "kafka://" + closed}.ClientOptions()
			}
			return there()
		}
	})
	ack(t, receive(t, m, 1)...)
}

// TestLostMessages_AreReported: a topic that removed messages before the group received
// them.
func TestLostMessages_AreReported(t *testing.T) {
	t.Parallel()
	s := newSource(t, 1)
	s.send(t, "k", "0", "1", "2", "3", "4")
	first := s.open(t)
	ack(t, receive(t, first, 1)...)
	if err := first.Close(t.Context()); err != nil {
		t.Error(err)
	}
	admin := s.admin(t)
	req := kmsg.NewPtrDeleteRecordsRequest()
	topic := kmsg.NewDeleteRecordsRequestTopic()
	partition := kmsg.NewDeleteRecordsRequestTopicPartition()
	partition.Offset = 3
	topic.Topic, topic.Partitions = s.topic, append(topic.Partitions, partition)
	req.Topics = append(req.Topics, topic)
	if resp, err := req.RequestWith(t.Context(), admin); err != nil || resp.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatalf("%v, %+v", err, resp)
	}
	second := s.open(t)
	got := receive(t, second, 2)
	if ids(got) != "[3 4]" {
		t.Errorf("%s came", ids(got))
	}
	ack(t, got...)
	_ = trouble(t, second, "messages 1 to 2 are lost")
}

// TestTopicMadeAnew: a member goes on with a topic that was deleted and made again.
func TestTopicMadeAnew(t *testing.T) {
	t.Parallel()
	s := newSource(t, 1)
	s.send(t, "k", "old")
	m := s.open(t)
	receive(t, m, 1)
	req := kmsg.NewPtrDeleteTopicsRequest()
	topic := kmsg.NewDeleteTopicsRequestTopic()
	topic.Topic = &s.topic
	req.TopicNames, req.Topics = []string{s.topic}, append(req.Topics, topic)
	if resp, err := req.RequestWith(t.Context(), s.admin(t)); err != nil || resp.Topics[0].ErrorCode != 0 {
		t.Fatalf("%v, %+v", err, resp)
	}
	makeTopic(t, s.server, s.topic, 1)
	s.send(t, "k", "fresh")
	fresh := receive(t, m, 1)
	if ids(fresh) != "[fresh]" {
		t.Errorf("%s came", ids(fresh))
	}
	ack(t, fresh...)
}

// TestAccess_AsTheRelay: a login over TLS, with the relay's configuration.
func TestAccess_AsTheRelay(t *testing.T) {
	t.Parallel()
	s := newSource(t, 1)
	if s.server.Given() {
		t.Skip("the environment's server has logins of its own")
	}
	s.server.SetPassword(t, "consumer", "first")
	s.send(t, "k", "0")
	m := s.open(t, func(c *kafka.Config) {
		c.Connect = broker.Config{
			URL: "kafka://consumer:first@" + s.server.Login(true), SASL: "SCRAM-SHA-512", TLS: broker.TLS{CAFile: s.server.CAFile()},
		}.ClientOptions
	})
	ack(t, receive(t, m, 1)...)
}

// TestClose_ASilentCluster: the end of a client does not hang, and leaves nothing behind.
func TestClose_ASilentCluster(t *testing.T) {
	t.Parallel()
	s := newSource(t, 1)
	s.send(t, "k", "0")
	m := s.open(t)
	receive(t, m, 1)
	m.lines.mute()
	began := time.Now()
	if err := m.Close(t.Context()); err != nil {
		t.Error(err)
	}
	if took := time.Since(began); took > time.Minute {
		t.Errorf("closed after %v", took)
	}
}

func TestConfig_EveryMistakeAtOnce(t *testing.T) {
	_, err := kafka.New(kafka.Config{HandOver: -1})
	for _, want := range []string{"connect: ", "group: ", "topics: ", "negative"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: does not name %s", err, want)
		}
	}
	_, err = kafka.New(kafka.Config{Group: "g", Topics: []string{"t"}, Connect: broker.Config{URL: "kafka://u:secret@"}.ClientOptions})
	if err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("bad url: %v", err)
	}
}
