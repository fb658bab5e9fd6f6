package checkup

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/contract/passive"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/place"
	"github.com/postrider/postrider/internal/operate/doctor"
)

// placesCheck finds a move to another broker that a relay with this configuration would refuse.
type placesCheck struct {
	cfg      *config.Config
	database config.Database
	store    storeapi.Store
}

// serverTime bounds the wait for brokers to name their servers.
const serverTime = 5 * time.Second

func (c placesCheck) run(ctx context.Context) (doctor.Findings, error) {
	text, err := c.store.Places(ctx)
	if err != nil {
		return nil, err
	}
	record, err := place.Decode(text)
	if err != nil {
		return nil, err
	}
	relay, brokers := c.relay()
	if record.Refusal(relay, time.Now()).Cause == "" {
		return nil, nil
	}
	server, err := c.store.Open(ctx)
	if err != nil {
		return nil, err
	}
	relay.Database, relay.Servers = server.Address, serversOf(ctx, brokers)
	refusal := record.Refusal(relay, time.Now())
	if refusal.Cause == "" {
		return nil, nil
	}
	return doctor.Findings{{
		Severity: doctor.Action, Problem: "a relay with this configuration is refused: " + refusal.Cause,
		Hint: advice.ConfirmMove(refusal.Confirmation, refusal.OnlyAddress),
	}}, nil
}

// relay describes a relay with the configuration, and returns the broker of each place of its routes.
func (c placesCheck) relay() (place.Relay, map[place.Place]config.Broker) {
	relay, routed := place.Relay{ID: "doctor", Confirmed: c.cfg.Relay.ConfirmMove}, map[place.Place]config.Broker{}
	for _, b := range c.cfg.Brokers {
		relay.Listed = append(relay.Listed, placeOf(b))
	}
	for _, t := range c.cfg.Targets() {
		if !t.Route.Serves(c.database.Name) || t.Route.Schema != "" && c.database.Hub == "" && !c.database.IsPattern() {
			continue
		}
		at := place.Place{Kind: place.Handler} // a library supplies the broker that its file lacks
		if i := slices.IndexFunc(c.cfg.Brokers, func(b config.Broker) bool { return b.Name == t.Broker }); i >= 0 {
			at = relay.Listed[i].Via(t.Destination)
			routed[at] = c.cfg.Brokers[i]
		}
		if !slices.Contains(relay.Routed, at) {
			relay.Routed = append(relay.Routed, at)
		}
	}
	return relay, routed
}

func placeOf(b config.Broker) place.Place {
	target := plugins.TargetOf(b)
	return place.New(target.Kind, target.Hosts).Within(target.Path)
}

// serversOf returns [place.Relay].Servers. The brokers' own checks report why one cannot be asked.
func serversOf(ctx context.Context, brokers map[place.Place]config.Broker) map[place.Place]string {
	ctx, cancel := context.WithTimeout(passive.With(ctx), serverTime)
	defer cancel()
	servers := map[place.Place]string{}
	for at, b := range brokers {
		broker, err := plugins.NewBroker(b, io.Discard)
		if err != nil {
			continue
		}
		if identifier, ok := broker.(place.Identifier); ok {
			servers[at] = identifier.ServerID(ctx)
		}
		_ = broker.Close(ctx) // it has sent nothing
	}
	return servers
}
