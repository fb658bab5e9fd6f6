// Package sqldoctor has doctor's checks of PostgreSQL, MySQL and SQLite. They read the
// server's catalog and statistics, change nothing, and import no driver.
package sqldoctor

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/outbox"
)

// Server is the SQL database of an outbox, reached as its relay reaches it.
type Server struct {
	DB      *sql.DB
	Dialect outbox.Dialect
	Names   outbox.Names
	// Schemas is the pattern of the tenants' schemas if Names has their hub, and otherwise empty.
	Schemas string
	// Tail is nil unless the log is to be tailed.
	Tail *Tail
	// History says that delivered events are to be kept, Doorbell that an idle relay is
	// to be woken.
	History, Doorbell bool
	// TruncateWithReplicas is the setting of that name.
	TruncateWithReplicas bool
}

// check is one question to a database.
type check struct {
	name string
	run  func(*exam, context.Context) error
	// ofTables leaves it out where the store did not open: it would repeat why.
	ofTables bool
}

// serverChecks are the checks that are specific to each database.
var serverChecks = map[outbox.Dialect][]check{outbox.Postgres: postgresChecks, outbox.MySQL: mysqlChecks, outbox.SQLite: sqliteChecks}

// tailChecks are made for a database with read: tail.
var tailChecks = map[outbox.Dialect]check{
	outbox.Postgres: {name: "tail", run: (*exam).postgresTail},
	outbox.MySQL:    {name: "tail", run: (*exam).mysqlTail, ofTables: true},
}

// Checks implements doctor.Checker.
func (s Server) Checks(d doctor.Database) ([]doctor.Check, error) {
	s.Names = s.Names.WithDefaults(s.Dialect)
	own, err := sqldialect.Pick(serverChecks, s.Dialect)
	if c, ok := tailChecks[s.Dialect]; ok && s.Tail != nil {
		own = append(slices.Clip(own), c)
	}
	if d.Branched {
		own = append(slices.Clip(own), check{name: doctor.BranchesCheck, run: (*exam).branches, ofTables: true})
	}
	checks := make([]doctor.Check, len(own))
	for i, c := range own {
		checks[i] = doctor.Check{Name: c.name, OfTables: c.ofTables, Run: func(ctx context.Context) (doctor.Findings, error) {
			e := &exam{Server: s, Database: d, check: c.name}
			err := c.run(e, ctx)
			return e.findings, err
		}}
	}
	return checks, err
}

// exam is one check in progress.
type exam struct {
	Server
	doctor.Database
	check    string
	findings []doctor.Finding
}

func (e *exam) find(s doctor.Severity, hint, format string, args ...any) {
	e.findings = append(e.findings, doctor.Finding{Check: e.check, Severity: s, Problem: fmt.Sprintf(format, args...), Hint: hint})
}

// table is the name of the table that events are written to.
func (e *exam) table() string {
	if e.Adopted != nil {
		return e.Adopted.Table
	}
	return e.Names.Table
}

// each runs a query, and calls row whenever it has scanned one into the variables.
func (e *exam) each(ctx context.Context, query string, args, into []any, row func()) error {
	return sqldialect.ForEachRow(ctx, e.DB, query, args, into, row)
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
			e.find(doctor.Action, "keep both in time with NTP; order and leases do not depend on it",
				"the database's clock and this machine's differ by %s: scheduled events and measured latencies are off by that", age(skew.Seconds()))
		}
		return nil
	}
}

// requireIndexes finds which of ours, by the ends of their names, are not among those
// that a query lists.
func requireIndexes(ctx context.Context, e *exam, query string, suffixes ...string) error {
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
			e.find(doctor.Action, `make it as "postrider migrate print --format sql" has it`, "index %s is missing: the relay's statements depend on it", name)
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
