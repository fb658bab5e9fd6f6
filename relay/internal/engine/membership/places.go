package membership

import (
	"context"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/place"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/relay/driver"
)

// # Where the outbox delivers
//
// The rules are in package place. A relay reads the record after each renewal, and so before it takes
// lanes, unless it is alone and has some. It writes the record when a place has accepted its first event,
// and before it leaves. Of two relays that write at once, one loses its change, and repeats it
// after its next renewal.
//
// A refused relay stands by while an accepted one has a lease. Otherwise, it may deliver the topics whose
// places the record knows. It then writes no record, repeats nothing for other brokers, and is not ready.

// placeMemory is the record as this relay has last read or written it.
type placeMemory struct {
	id      string
	record  place.Record
	servers place.Servers
	known   bool // it has tried to read one
	failing bool // the last exchange has failed
}

// placeExchange reads and updates the record, outside the loop.
type placeExchange struct {
	leaser storeapi.Leaser
	self   place.Relay
	now    time.Time
	// patience bounds the wait for brokers to name their servers.
	patience time.Duration
	// mustRead says that the relay may take no lanes without the record. due says that it may have changed, or must.
	mustRead, due bool

	record  place.Record
	servers place.Servers
	done    bool
	err     error
}

func (m *Membership) selfAsPlaced() place.Relay {
	self := m.events.Places()
	self.ID, self.Once, self.Leads = m.places.id, m.Loop.IsDrain(), m.balancer.leads()
	self.Database, self.Servers = m.connection.Server().Address, m.places.servers.IDs()
	return self
}

func (m *Membership) changesPlaces(self place.Relay) bool {
	record, now := m.places.record, m.connection.Now()
	refused := record.Refusal(self, now).Cause != ""
	return record.After(self, now).Encode() != record.Encode() || len(m.places.servers.Due(self, refused)) > 0
}

// hasNewPlace reports, once, that a first delivery is not on record yet.
func (m *Membership) hasNewPlace() bool {
	delivered := m.balancer.delivered
	m.balancer.delivered = false
	return delivered && m.changesPlaces(m.selfAsPlaced())
}

func (m *Membership) preparePlaces() *placeExchange {
	self := m.selfAsPlaced()
	return &placeExchange{
		leaser: m.leaser, self: self, now: m.connection.Now(), patience: m.cfg.Lease / 10, record: m.places.record, servers: m.places.servers,
		mustRead: m.owned == driver.Lanes{}, due: len(m.members) > 1 || m.changesPlaces(self),
	}
}

// exchange returns only an error that must keep the relay from taking lanes.
func (x *placeExchange) exchange(ctx context.Context, shared bool) error {
	if !x.mustRead && !x.due && !shared {
		return nil
	}
	x.done = true
	stored, err := x.read(ctx)
	if x.err = err; err != nil && x.mustRead {
		return err
	} else if err != nil {
		return nil
	}
	x.record = stored
	x.askServers(ctx)
	if next := stored.After(x.self, x.now); next.Encode() != stored.Encode() {
		if x.err = x.leaser.SetPlaces(ctx, next.Encode()); x.err == nil {
			x.record = next
		}
	}
	return nil
}

func (x *placeExchange) askServers(ctx context.Context) {
	due := x.servers.Due(x.self, x.record.Refusal(x.self, x.now).Cause != "")
	if len(due) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, x.patience)
	defer cancel()
	x.servers = x.servers.Ask(ctx, due)
	x.self.Servers, x.self.Asked = x.servers.IDs(), true
}

func (x *placeExchange) read(ctx context.Context) (place.Record, error) {
	text, err := x.leaser.Places(ctx)
	if err != nil {
		return place.Record{}, err
	}
	record, err := place.Decode(text)
	if err != nil {
		return record, errclass.Misconfigured(errclass.Hint(fmt.Errorf("the record of where the outbox delivers is damaged: %w", err),
			"make sure that only the right relays run, and delete the row of the table outbox_place"))
	}
	return record, nil
}

// takePlaces follows an exchange.
func (m *Membership) takePlaces(x *placeExchange) {
	if x.err != nil && !m.places.failing {
		m.Log.Warn("record of places not updated", "error", errclass.SafeError(x.err), errclass.HintAttr(errclass.HintOf(x.err)))
	}
	if x.done {
		m.places.record, m.places.known, m.places.failing = x.record, true, x.err != nil
		m.places.servers = x.servers
	}
	m.judgePlaces()
}

// judgePlaces compares the latest routes with the record.
func (m *Membership) judgePlaces() {
	r := m.places.record.Refusal(m.selfAsPlaced(), m.connection.Now())
	if r.Cause == "" {
		m.events.Restrict(nil)
		m.balancer.misplace(selfreport.Standby{}, false)
		return
	}
	m.events.Restrict(m.places.record.Knows)
	refusal := selfreport.Standby{Reason: selfreport.OtherPlace, Subject: r.Cause, Confirmation: r.Confirmation, OnlyAddress: r.OnlyAddress}
	m.balancer.misplace(refusal, r.Partial && !m.cfg.competes()) // a claim does not ask the router which topics wait
}

// leavePlaces records what no renewal has yet, before another relay can take over.
func (m *Membership) leavePlaces(ctx context.Context) {
	if !m.places.known {
		return
	}
	x := m.preparePlaces()
	x.self.Leaving = true
	if x.mustRead, x.due = false, m.changesPlaces(x.self); x.due {
		_ = x.exchange(ctx, false) // it fails only if it must read
		m.takePlaces(x)
	}
}

// Misplaced returns why the outbox's record of places refuses this relay, or nil. wholly says that it
// stands by for that, and so delivers no topic.
func (l *Lease) Misplaced() (wholly bool, err error) {
	return l.balancer.Verdict().Reason == selfreport.OtherPlace, l.balancer.refusalError()
}
