package connect

import (
	"context"
	"errors"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/exit"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
)

// WithOutbox opens a database's outbox, which may be an adopted table, calls do, and closes it.
func (c Connector) WithOutbox(ctx context.Context, d config.Database, do func(operate.Outbox) error) error {
	with := c.withOwn
	if d.Columns != nil {
		with = c.withAdopted
	}
	return operatorError(d, with(ctx, d, do))
}

// WithReader is WithOutbox for a role that can only read.
func (c Connector) WithReader(ctx context.Context, d config.Database, do func(operate.Reader) error) error {
	if d.Columns == nil {
		return c.WithOutbox(ctx, d, func(o operate.Outbox) error { return do(o.Reader) })
	}
	return operatorError(d, c.withAdoptedStore(d, func(table adoptedStore) error {
		reader, err := table.Browse(ctx)
		if err != nil {
			return err
		}
		return do(reader)
	}))
}

func operatorError(d config.Database, err error) error {
	if _, ok := errors.AsType[operate.Refusal](err); ok {
		return exit.Mistake(err)
	}
	if err != nil {
		return Explain(d, err)
	}
	return nil
}

func (c Connector) withOwn(ctx context.Context, d config.Database, do func(operate.Outbox) error) error {
	db, err := c.Open(ctx, d, false)
	if err != nil {
		return err
	}
	defer db.Close() //nolint:errcheck // the work is done or has failed
	return do(operate.New(db.Backend(), d.Claim == relay.ClaimCompeting))
}

func (c Connector) withAdopted(ctx context.Context, d config.Database, do func(operate.Outbox) error) error {
	return c.withAdoptedStore(d, func(table adoptedStore) error {
		if _, err := table.Open(ctx); err != nil {
			return err
		}
		o, err := table.Operate(d.Claim == relay.ClaimCompeting)
		if err != nil {
			return err
		}
		return do(o)
	})
}

type adoptedStore interface {
	relay.Store
	Operate(competing bool) (operate.Outbox, error)
	Browse(ctx context.Context) (operate.Reader, error)
}

func (c Connector) withAdoptedStore(d config.Database, do func(adoptedStore) error) error {
	store, err := plugins.NewStore(d, plugins.StoreOptions{Remember: c.Remember})
	if err != nil {
		return exit.Mistake(err)
	}
	defer store.Close() //nolint:errcheck // the work is done or has failed
	table, ok := store.(adoptedStore)
	if !ok {
		return OwnOutbox(d)
	}
	return do(table)
}

// OwnOutbox refuses a subcommand that works on our outbox alone.
func OwnOutbox(d config.Database) error {
	if d.Columns == nil {
		return nil
	}
	return exit.WrongWithHint(`"postrider events" lists its events, with what is held and why`,
		"database %q: columns: the outbox is table %q, which this command does not know", d.Name, d.Table)
}

// ConfirmationOf returns what waits until an outbox's relays have followed a pause.
func ConfirmationOf(o operate.Outbox, d config.Database, relays config.Relay) operate.Confirmation {
	lease, readEvery := time.Duration(relays.Lease), time.Duration(max(d.PollInterval, d.SweepInterval))
	return operate.Confirmation{
		Outbox: o, Hub: d.Hub, Lease: lease, ReadEvery: readEvery, PublishTimeout: time.Duration(relays.PublishTimeout), Within: 2 * lease,
	}
}
