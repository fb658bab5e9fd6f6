package engine

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/branches"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/publish"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/naming"
	"github.com/postrider/postrider/relay/internal/spec"
)

// Preview shows what the relay would send next, with one result for each database. It
// takes no lease, records no outcome and connects to no broker, so other relays may run
// meanwhile. Keys are hashed unless Config.PlainKeys is set.
//
// It opens the stores, so it must not be called while this relay runs or drains.
func (r *Relay) Preview(ctx context.Context, o spec.PreviewOptions) []spec.Preview {
	if o.Limit <= 0 {
		o.Limit = 10
	}
	pumps := r.topology.Load().pumps
	all := make([]spec.Preview, len(pumps))
	for i, p := range pumps {
		plan := p.plans.Latest.Load()
		e := env.NewEnv(&r.cfg, p.DB, plan.Share, slog.New(slog.DiscardHandler), &r.delivered)
		router := destinations.NewRouter(e, plan.Routes, &destinations.Pauses{Env: e}, func() map[string]bool { return nil })
		v := &previewer{PreviewOptions: o, Env: e, router: router, stopped: map[driver.Key]bool{}, records: map[string]string{}}
		all[i] = v.preview(e.Share.Limit(ctx))
	}
	return all
}

// previewer reads the next events of one database. It uses the engine's router and publisher,
// so that a preview decides by the same code as a relay.
type previewer struct {
	spec.PreviewOptions
	*env.Env
	router    *destinations.Router
	publisher *publish.Publisher
	out       spec.Preview
	// seen are the rows that further fetches skip, and without are the topics.
	seen    []driver.RowID
	without []string
	// stopped are the keys whose later events would wait behind a listed one.
	stopped map[driver.Key]bool
	events  int      // listed so far
	sources []string // the stored topic of each message's row
	records map[string]string
}

// previewPages bounds the queries of each kind, and with them the number of held rows that
// a preview passes over.
const previewPages = 20

func (v *previewer) room() int { return v.Limit - v.events }

func (v *previewer) preview(ctx context.Context) spec.Preview {
	v.out.Database = v.DB.Name
	v.out.Err = v.read(ctx)
	if schemas, ok := v.DB.Store.(driver.MultiSchema); ok {
		v.out.SchemaTroubles = schemas.Troubles()
	}
	return v.out
}

func (v *previewer) read(ctx context.Context) error {
	server, err := v.DB.Store.Open(ctx)
	if err != nil {
		return err
	}
	v.out.Findings = server.Findings
	v.publisher = &publish.Publisher{Env: v.Env, Connection: &env.Connection{Env: v.Env, Server: server}}
	if err := v.readPending(ctx); err != nil {
		return err
	}
	if err := v.readRetries(ctx); err != nil {
		return err
	}
	if reporter, ok := v.DB.Store.(driver.Reporter); ok {
		report, err := reporter.Report(ctx)
		if err != nil {
			return err
		}
		v.awaitFormerBranches(report)
		v.out.Report = new(report.WithBranches())
	}
	return nil
}

// readPending lists the rows that are not held. The first fetch asks for no more than is
// listed, so that the store shares the list between the topics.
func (v *previewer) readPending(ctx context.Context) error {
	rows := v.Limit
	_, manySchemas := v.DB.Store.(driver.MultiSchema)
	for range previewPages {
		slices.SortFunc(v.seen, state.CompareIDs)
		// A full fetch of a MultiSchema also maintains its change markers, and a peek does not.
		f, err := v.DB.Store.Fetch(ctx, driver.FetchQuery{Skip: v.seen, Without: v.without, Rows: rows, Bytes: v.Share.Budget, Peek: manySchemas})
		if err != nil {
			return err
		}
		v.router.Pauses.Replace(f.Paused)
		maps.Copy(v.records, branches.RecordsOf(f.Paused))
		v.publisher.Connection.NoteClock(f.Now, time.Now())
		v.list(ctx, f.Rows)
		for _, row := range slices.Concat(f.Rows, f.Closed) {
			v.seen = append(v.seen, row.ID)
		}
		// Another fetch would try to bring a failed schema back into service, which writes.
		if v.room() == 0 || len(f.Rows)+len(f.Closed) == 0 || len(unservedSchemas(v.DB.Store)) > 0 {
			break
		}
		if rows = v.room(); len(f.Closed) > 0 {
			rows = max(rows, v.DB.Batch)
		}
	}
	return nil
}

// readRetries lists the held rows whose next attempt is due.
func (v *previewer) readRetries(ctx context.Context) error {
	var after driver.Key
	for page := 0; page < previewPages && v.room() > 0; page++ {
		keys, next, err := v.DB.Store.HeldKeys(ctx, after, v.room())
		if err != nil {
			return err
		}
		if len(keys) > 0 {
			reads, err := v.DB.Store.ReadKeys(ctx, keys, v.room())
			if err != nil {
				return err
			}
			for _, read := range reads {
				v.list(ctx, read.Rows)
			}
		}
		if after = next; after == (driver.Key{}) {
			break
		}
	}
	return nil
}

// list adds rows to the result while it has room.
func (v *previewer) list(ctx context.Context, rows []driver.Row) {
	for i := 0; i < len(rows) && v.room() > 0; i++ {
		row := &rows[i]
		if slices.Contains(v.without, row.Topic) {
			continue
		}
		t := v.router.Topic(row.Topic)
		if v.router.Paused(t) {
			v.without = append(v.without, row.Topic)
		}
		v.events++
		for _, m := range v.messages(ctx, t, row) {
			v.out.Messages, v.sources = append(v.out.Messages, m), append(v.sources, row.Topic)
		}
	}
}

// messages decides what would become of a row, and of each of its copies.
func (v *previewer) messages(ctx context.Context, t *state.Topic, row *driver.Row) (all []spec.PreviewMessage) {
	own := v.message(ctx, t, row)
	if t.Route == nil || t.Route.Adapter != routing.Splits || own.Outcome != spec.OutcomeSend {
		return []spec.PreviewMessage{own}
	}
	branches, _ := t.BranchesOf(row) // message has reported an error
	for _, branch := range branches {
		copied := *row
		copied.Topic, copied.Attempts, copied.LastError = naming.CopyTopic(t.Name, branch), 0, ""
		all = append(all, v.message(ctx, v.router.Topic(copied.Topic), &copied))
	}
	return all
}

// sinkOutcome fills in what a route that sends nothing does with a row. The error is the event's failure.
func sinkOutcome(m *spec.PreviewMessage, t *state.Topic, row *driver.Row) error {
	reason := "its route drops the event"
	if t.Branch != "" {
		reason = "its branch drops the event"
	}
	if t.Route.Adapter == routing.Splits {
		if branches, err := t.BranchesOf(row); err != nil || len(branches) > 0 {
			return err
		}
		reason = "no branch takes the event, and its route drops such events"
	}
	m.Outcome, m.Reason = spec.OutcomeDrop, reason
	return nil
}

// awaitFormerBranches corrects the messages of the topics that would wait for the copies of a former
// branch, by the rule of [Splitter.SetBranches].
func (v *previewer) awaitFormerBranches(report driver.Report) {
	for _, waiting := range report.Topics {
		name, branch := naming.CutBranch(waiting.Topic)
		if branch == "" || waiting.PendingEvents == 0 {
			continue
		}
		rt, recorded := v.router.Topic(name).Route, strings.Split(v.records[name], ",")
		if rt == nil || rt.Record == v.records[name] || slices.Contains(rt.Names, branch) {
			continue
		}
		adds := slices.ContainsFunc(rt.Names, func(name string) bool { return !slices.Contains(recorded, name) })
		if len(rt.Names) > 0 && !adds && rt.BeforeMerge(recorded) == nil {
			continue
		}
		for i, stored := range v.sources {
			if m := &v.out.Messages[i]; stored == name && (m.Outcome == spec.OutcomeSend || m.Outcome == spec.OutcomeDrop) {
				m.Outcome, m.Reason = spec.OutcomeBehind, fmt.Sprintf("it would wait until the events for the former branch %q have left the outbox", branch)
			}
		}
	}
}
