package scenariotest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/mask"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// exclaimer appends "!" to the payloads for which it returns no error.
type exclaimer func(payload string) error

func (f exclaimer) Serialize(_ context.Context, e relay.Event) (relay.Event, error) {
	err := f(string(e.Payload))
	e.Payload = slices.Concat(e.Payload, []byte("!"))
	return e, err
}

func TestSerializer_AnOutageUsesNoAttemptAndKeepsTheOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, began := newWorld(t, memory.ServerConfig{}), time.Now()
		w.put("orders", "a", "first")
		w.put("orders", "a", "second")
		w.put("orders", "b", "other")
		route := relay.Route{MaxAttempts: 1, OnFailure: relay.OnFailureDeadLetter, Serializer: exclaimer(func(payload string) error {
			if payload == "first" && time.Since(began) < 10*time.Minute {
				return relay.Unavailable(errors.New("no schema"))
			}
			return nil
		})}
		defer w.start(w.relay(previewRoutes(route)))()
		time.Sleep(15 * time.Minute)
		if got := w.accepted(); !slices.Equal(got, []string{"other!", "first!", "second!"}) {
			t.Errorf("accepted %q", got)
		}
	})
}

func TestSerializer_AnErrorShowsTheFieldButNotTheKey(t *testing.T) {
	t.Parallel()
	w := newWorld(t, memory.ServerConfig{})
	w.put("orders", "customer-17", `{"shipping_address":1}`)
	route := relay.Route{Serializer: exclaimer(func(string) error { return relay.Rejected(errors.New("shipping_address of customer-17")) })}
	w.says(w.preview(relay.PreviewOptions{}, previewRoutes(route))[0].Reason, "shipping_address of "+mask.KeyAlias("customer-17"))
}
