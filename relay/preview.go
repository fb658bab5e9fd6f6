package relay

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"
)

// PreviewOptions say how much [Relay.Preview] shows.
type PreviewOptions struct {
	// Limit is the number of events to list for each database. Default 10.
	Limit int
	// Content shows the payloads and the values of the events' own headers. The values
	// of a route's headers are never shown. Default false.
	Content bool
}

// Preview lists the next events of one database.
type Preview struct {
	Database string
	// Messages are in sending order within each key. Of a topic that is paused or has no
	// route, only the first event is listed. An event has a message for each branch that takes it.
	Messages []PreviewMessage
	// Report counts the whole outbox. It is nil if the store is no [Reporter].
	Report *Report
	// Findings are what the store found when it was opened.
	Findings []Finding
	// SchemaTroubles are those of a [MultiSchema].
	SchemaTroubles []SchemaTrouble
	// Err is why the database could not be read to the end.
	Err error
}

// Preview shows what the relay would send next, with one result for each database. It
// takes no lease, records no outcome and connects to no broker, so other relays may run
// meanwhile. Keys are hashed unless Config.PlainKeys is set.
//
// It opens the stores, so it must not be called while this relay runs or drains.
func (r *Relay) Preview(ctx context.Context, o PreviewOptions) []Preview {
	if o.Limit <= 0 {
		o.Limit = 10
	}
	pumps := r.topology.Load().pumps
	all := make([]Preview, len(pumps))
	for i, p := range pumps {
		plan := p.plans.latest.Load()
		e := newEnv(&r.cfg, p.db, plan.share, slog.New(slog.DiscardHandler), &r.delivered)
		router := newRouter(e, plan.routes, &pauses{env: e}, func() map[string]bool { return nil })
		v := &previewer{PreviewOptions: o, env: e, router: router, stopped: map[Key]bool{}, records: map[string]string{}}
		all[i] = v.preview(e.share.limit(ctx))
	}
	return all
}

// previewer reads the next events of one database. It uses the engine's router and publisher,
// so that a preview decides by the same code as a relay.
type previewer struct {
	PreviewOptions
	*env
	router    *router
	publisher *publisher
	out       Preview
	// seen are the rows that further fetches skip, and without are the topics.
	seen    []RowID
	without []string
	// stopped are the keys whose later events would wait behind a listed one.
	stopped map[Key]bool
	events  int      // listed so far
	sources []string // the stored topic of each message's row
	records map[string]string
}

// previewPages bounds the queries of each kind, and with them the number of held rows that
// a preview passes over.
const previewPages = 20

func (v *previewer) room() int { return v.Limit - v.events }

func (v *previewer) preview(ctx context.Context) Preview {
	v.out.Database = v.db.Name
	v.out.Err = v.read(ctx)
	if schemas, ok := v.db.Store.(MultiSchema); ok {
		v.out.SchemaTroubles = schemas.Troubles()
	}
	return v.out
}

func (v *previewer) read(ctx context.Context) error {
	server, err := v.db.Store.Open(ctx)
	if err != nil {
		return err
	}
	v.out.Findings = server.Findings
	v.publisher = &publisher{env: v.env, connection: &connection{env: v.env, server: server}}
	if err := v.readPending(ctx); err != nil {
		return err
	}
	if err := v.readRetries(ctx); err != nil {
		return err
	}
	if reporter, ok := v.db.Store.(Reporter); ok {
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
	_, manySchemas := v.db.Store.(MultiSchema)
	for range previewPages {
		slices.SortFunc(v.seen, RowID.compare)
		// A full fetch of a MultiSchema also maintains its change markers, and a peek does not.
		f, err := v.db.Store.Fetch(ctx, FetchQuery{Skip: v.seen, Without: v.without, Rows: rows, Bytes: v.share.budget, Peek: manySchemas})
		if err != nil {
			return err
		}
		v.router.pauses.replace(f.Paused)
		maps.Copy(v.records, recordsOf(f.Paused))
		v.publisher.connection.noteClock(f.Now, time.Now())
		v.list(ctx, f.Rows)
		for _, row := range slices.Concat(f.Rows, f.Closed) {
			v.seen = append(v.seen, row.ID)
		}
		// Another fetch would try to bring a failed schema back into service, which writes.
		if v.room() == 0 || len(f.Rows)+len(f.Closed) == 0 || len(unservedSchemas(v.db.Store)) > 0 {
			break
		}
		if rows = v.room(); len(f.Closed) > 0 {
			rows = max(rows, v.db.Batch)
		}
	}
	return nil
}

// readRetries lists the held rows whose next attempt is due.
func (v *previewer) readRetries(ctx context.Context) error {
	var after Key
	for page := 0; page < previewPages && v.room() > 0; page++ {
		keys, next, err := v.db.Store.HeldKeys(ctx, after, v.room())
		if err != nil {
			return err
		}
		if len(keys) > 0 {
			reads, err := v.db.Store.ReadKeys(ctx, keys, v.room())
			if err != nil {
				return err
			}
			for _, read := range reads {
				v.list(ctx, read.Rows)
			}
		}
		if after = next; after == (Key{}) {
			break
		}
	}
	return nil
}

// list adds rows to the result while it has room.
func (v *previewer) list(ctx context.Context, rows []Row) {
	for i := 0; i < len(rows) && v.room() > 0; i++ {
		row := &rows[i]
		if slices.Contains(v.without, row.Topic) {
			continue
		}
		t := v.router.topic(row.Topic)
		if v.router.paused(t) {
			v.without = append(v.without, row.Topic)
		}
		v.events++
		for _, m := range v.messages(ctx, t, row) {
			v.out.Messages, v.sources = append(v.out.Messages, m), append(v.sources, row.Topic)
		}
	}
}
