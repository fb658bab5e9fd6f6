package checkup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// Address is a topic with one of the places that its events go to.
type Address struct {
	topic    string
	database config.Database
	route    config.Target
}

// addresses are the topics whose route leads to a broker: those that were asked for,
// or else those that a route names without a pattern.
func addresses(cfg *config.Config, broker string, topics []string) []Address {
	if len(topics) == 0 {
		for _, r := range cfg.Routes {
			if !strings.Contains(r.Topic, "*") && !slices.Contains(topics, r.Topic) {
				topics = append(topics, r.Topic)
			}
		}
	}
	var out []Address
	for _, topic := range topics {
		for _, database := range sources(cfg) {
			for _, target := range cfg.TargetsOf(topic, database) {
				if a := (Address{topic, database, target}); target.Broker == broker && !slices.ContainsFunc(out, a.same) {
					out = append(out, a)
				}
			}
		}
	}
	return out
}

// Routed reports whether a route of the configuration takes a topic.
func Routed(cfg *config.Config, topic string) bool {
	return slices.ContainsFunc(cfg.Routes, func(r config.Route) bool {
		return slices.ContainsFunc(sources(cfg), func(database config.Database) bool { return r.Takes(topic, database) })
	})
}

// sources are the databases; without any, one that --database would name. A pattern
// has no address until one of its schemas is named.
func sources(cfg *config.Config) []config.Database {
	if len(cfg.Databases) == 0 {
		return []config.Database{{Name: "default"}}
	}
	return slices.DeleteFunc(slices.Clone(cfg.Databases), config.Database.IsPattern)
}

// same reports whether two databases' events of a topic go to one place.
func (a Address) same(b Address) bool {
	return a.topic == b.topic && a.route.Condition.Name == b.route.Condition.Name &&
		a.route.Destination == b.route.Destination && !strings.Contains(a.route.Destination, "{database}")
}

// testKey and testType mark an event of doctor for its consumers.
const (
	testKey  = "postrider-doctor"
	testType = "postrider.doctor"
)

// event makes a test event as a relay would, and says whether every event of the
// topic has its destination.
func (a Address) event(broker relay.Broker) (e relay.Event, static bool, err error) {
	text := a.route.Destination
	if text == "" {
		text = wire.DefaultDestination(a.route.Format)
	}
	template, err := wire.ParseTemplate(text)
	if err != nil {
		return e, false, err
	}
	encoder, err := wire.New(a.route.Format, a.route.Source)
	if err != nil {
		return e, false, err
	}
	src := wire.Event{
		Identity: outbox.NewID().String(), Database: a.database.Name, Schema: a.database.Schema, Topic: a.topic, Key: testKey, Type: testType,
		ContentType: "application/json", Payload: []byte(`{"test":true}`), Headers: a.route.Headers, Created: time.Now(),
	}
	escaper, _ := broker.(relay.Addresser)
	destination, err := template.Expand(&src, escaper)
	if err != nil {
		return e, false, err
	}
	m, err := encoder.Encode(&src)
	if err != nil {
		return e, false, err
	}
	return relay.Event{
		Identity: src.Identity, DedupID: src.Identity, Database: a.database.Name, Topic: a.topic, Key: src.Key, Type: src.Type,
		Destination: destination, ContentType: m.ContentType, Payload: m.Payload, Headers: m.Headers, Created: src.Created, Due: src.Created,
	}, template.Static(), nil
}

// examine finds out whether the topic's destination takes events.
func (a Address) examine(ctx context.Context, broker relay.Broker, send bool) Topic {
	found := Topic{Topic: a.topic, Branch: a.route.Condition.Name, State: "unknown", Findings: []Finding{}}
	e, static, err := a.event(broker)
	checker, ok := broker.(relay.DestinationChecker)
	var findings []relay.Finding
	switch {
	case err != nil && !send: // a header that only real events have
		return found
	case err != nil:
	case send:
		err = broker.Publish(ctx, []relay.Event{e})[0]
	case !ok:
		return found
	case !static: // the result does not apply to real events, but the broker learns of their stream
		_, _ = checker.CheckDestination(ctx, e.Destination)
		return found
	default:
		findings, err = checker.CheckDestination(ctx, e.Destination)
		if errors.Is(err, errors.ErrUnsupported) {
			return found
		}
	}
	if err != nil {
		findings = append(findings, relay.Finding{Problem: err.Error(), Hint: relay.HintOf(err)})
	}
	found.Findings = advices(findings)
	found.State = "fine"
	if len(findings) > 0 {
		found.State = "findings"
	}
	return found
}

// The bounds of doctor's search for the topics that an outbox uses.
const (
	sampleEvents = 500              // of each list
	sampleTopics = 100              // for each broker
	sampleTime   = 10 * time.Second // for each list
)

// SampleAddresses returns where the oldest pending events and the newest events of an outbox
// go. It skips a list that it cannot read: the relay's role may have no access to the history.
// late has the lists that took too long.
func SampleAddresses(ctx context.Context, cfg *config.Config, d config.Database, o operate.Outbox) (found []Address, late []doctor.Finding) {
	var events []operate.Event
	sample := func(name string, read func(context.Context) ([]operate.Event, error)) {
		ctx, cancel := context.WithTimeout(ctx, sampleTime)
		defer cancel()
		some, err := read(ctx)
		events = append(events, some...)
		if err != nil && ctx.Err() != nil {
			late = append(late, doctor.Finding{
				Check: "destinations", Severity: doctor.Unknown, Hint: `check each topic with "postrider doctor --topic NAME"`,
				Problem: fmt.Sprintf("the destinations of the %s events are not checked: listing them took over %s", name, sampleTime),
			})
		}
	}
	sample("oldest pending", func(ctx context.Context) ([]operate.Event, error) {
		oldest, _, err := o.Events(ctx, operate.Pending, operate.Filter{}, "", sampleEvents)
		return oldest, err
	})
	for _, state := range []operate.State{operate.Delivered, operate.Pending, operate.Scheduled} {
		sample("newest "+string(state), func(ctx context.Context) ([]operate.Event, error) {
			page, err := o.NewestEvents(ctx, state, operate.Filter{}, "", sampleEvents)
			return page.Events, err
		})
	}
	seen := map[string]bool{}
	for _, e := range events {
		if seen[e.Topic] {
			continue
		}
		seen[e.Topic] = true
		for _, target := range cfg.TargetsOf(e.Topic, d) {
			found = append(found, Address{e.Topic, d, target})
		}
	}
	return found, late
}

// addSampled adds the sampled addresses that lead to a broker and are not listed yet.
func addSampled(listed, sampled []Address, broker string) []Address {
	limit := len(listed) + sampleTopics
	for _, a := range sampled {
		if len(listed) < limit && a.route.Broker == broker && !slices.ContainsFunc(listed, a.same) {
			listed = append(listed, a)
		}
	}
	return listed
}
