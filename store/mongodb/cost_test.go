package mongodb

import (
	"testing"

	"github.com/postrider/postrider/internal/test/costtest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

func TestCost(t *testing.T) {
	tier.Full(t)
	costtest.Run(t, func(t *testing.T) costtest.Outbox {
		s := newSetup(t)
		meter, url := costtest.MongoDB(t, s.Outbox.Database(), s.url)
		store := s.open(t, func(c *Config) { c.URL = url })
		return costtest.Outbox{Store: store, Backend: store.OperatorBackend(), Meter: meter, Write: s.writeEvents}
	})
}

func (s *setup) writeEvents(t testing.TB, events []outbox.Event) {
	docs := make([]any, len(events))
	for i, e := range events {
		docs[i] = document(&relay.Row{Key: relay.Key{Topic: e.Topic, Key: e.Key}, Payload: e.Payload, Available: e.AvailableAt})
	}
	_, err := s.Outbox.InsertMany(t.Context(), docs)
	testutil.Must(t, err)
}
