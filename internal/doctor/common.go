package doctor

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/postrider/postrider/relay"
)

// storeChecks are answered by the store, whatever its kind.
var storeChecks = []check{
	{name: "setup", run: (*exam).setup},
	{name: "backlog", run: (*exam).backlog, ofTables: true},
	{name: "disk", run: (*exam).disk, ofTables: true},
}

// setup finds what a relay would exit for, or warn of, at its start.
func (e *exam) setup(ctx context.Context) error {
	server, err := e.Store.Open(ctx)
	if err != nil {
		e.unusable(err)
		return nil
	}
	e.opened, e.Server = true, server.Describe
	var faults []relay.Finding
	if e.Adopted != nil {
		faults, err = e.Adopted.Faults(ctx)
	}
	for _, f := range slices.Concat(server.Findings, faults) {
		e.find(Action, f.Hint, "%s", f.Problem)
	}
	return err
}

// unusable reports an error of the store. It is no check that could not be made: a
// relay would meet it too.
func (e *exam) unusable(err error) {
	e.find(Action, cmp.Or(relay.HintOf(err), "see the other findings, and the server's log"), "a relay cannot work here: %v", err)
}

func (e *exam) backlog(ctx context.Context) error {
	reporter, ok := e.Store.(relay.Reporter)
	if !ok {
		return nil
	}
	r, err := reporter.Report(ctx)
	if err != nil {
		e.unusable(err)
		return nil
	}
	if many, ok := e.Store.(relay.MultiSchema); ok { // the report has tried each schema
		for _, t := range many.Troubles() {
			e.find(Action, cmp.Or(t.Hint, `"postrider doctor --schema SCHEMA" examines it`), "schema %q: %s", t.Schema, t.Problem)
		}
	}
	if r.OldestPendingSeconds > e.MaxAge.Seconds() {
		e.find(Action, `"postrider status" shows its topic and whether a relay runs, "postrider why" what it waits for`,
			"the oldest pending event is %s old", age(r.OldestPendingSeconds))
	}
	if r.BlockedKeys > 0 {
		e.find(Action, `"postrider events --state held" lists them; "postrider retry" or "postrider skip" lets one go on`,
			"keys that wait for an operator: %d", r.BlockedKeys)
	}
	if r.DeadEvents > 0 {
		e.find(Note, `"postrider dead list" shows their causes`, "dead letters: %d", r.DeadEvents)
	}
	return nil
}

func (e *exam) disk(ctx context.Context) error {
	sizer, ok := e.Store.(relay.Sizer)
	if !ok || e.DiskBudget == 0 {
		return nil
	}
	used, err := sizer.DiskBytes(ctx)
	if err == nil && used > e.DiskBudget {
		e.find(Action, "deliver the backlog, shorten retention, or raise disk_budget", "the tables take %s, over the disk budget of %s", bytes(used), bytes(e.DiskBudget))
	}
	return err
}

// maxSkew is how far two clocks that are kept in time may differ.
const maxSkew = 2 * time.Second

// clock makes the check of a server whose time in microseconds a query returns. That
// time was read between question and answer, so a slow answer is no skew.
func clock(query string) func(*exam, context.Context) error {
	return func(e *exam, ctx context.Context) error {
		var micros int64
		asked := time.Now()
		if err := e.DB.QueryRowContext(ctx, query).Scan(&micros); err != nil {
			return err
		}
		theirs := time.UnixMicro(micros)
		if skew := max(asked.Sub(theirs), time.Until(theirs)); skew > maxSkew {
			e.find(Action, "keep both in time with NTP; order and leases do not depend on it",
				"the database's clock and this machine's differ by %s: scheduled events and measured latencies are off by that", age(skew.Seconds()))
		}
		return nil
	}
}

// requireIndexes finds which of ours, by the ends of their names, are not among those
// that a query lists.
func (e *exam) requireIndexes(ctx context.Context, query string, suffixes ...string) error {
	var name string
	have := map[string]bool{}
	if err := e.each(ctx, query, []any{e.Names.Schema}, []any{&name}, func() { have[name] = true }); err != nil {
		return err
	}
	if e.Adopted != nil {
		suffixes = append(suffixes, "hold_key", "hold_retry")
	}
	for _, suffix := range suffixes {
		if name := e.Names.Prefix + "_" + suffix; !have[name] {
			e.find(Action, `make it as "postrider migrate print --format sql" has it`, "index %s is missing: the relay's statements depend on it", name)
		}
	}
	return nil
}

// What several kinds of database have to say.
const (
	grantHint    = `run what "postrider grants --relay ROLE" prints`
	failoverLoss = "a failover can lose the last commits, also ones whose events were published"
)

func age(seconds float64) time.Duration { return time.Duration(seconds) * time.Second }

func bytes(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }
