// Package doctor examines the database of an outbox for what can lose a commit, stop a
// relay or slow it down, and says what to do about each.
//
// What keeps a relay from starting is known to its store, which is asked first. The
// other checks come from a [Checker]. Each stands alone: one that the role may not make,
// or that a provider forbids, is reported as [Unknown] and the others go on.
//
// Nothing is changed, except that opening the store switches a SQLite file to WAL mode, as it
// does for a relay. Repairs are only printed, because they need privileges that a relay
// must not have, and a person must first find out who owns the session or slot.
package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/postgres/schemachoice"
	"github.com/postrider/postrider/relay/driver"
)

// Database is an outbox to examine, reached as its relay reaches it.
type Database struct {
	// Checker adds the checks of the server. It may be nil.
	Checker Checker
	// Store is one that no relay uses. Examine opens it, the caller closes it.
	Store storeapi.Store
	// InUse says that Store is a running relay's after all. It is then not opened again.
	InUse bool
	// Adopted is the outbox where that is a team's own table, else nil.
	Adopted *Adopted
	// Branched says that a route with branches takes events of the outbox.
	Branched bool
	// More are the caller's own checks, which come last.
	More []Check
	// DiskBudget is in bytes; 0 is none.
	DiskBudget int64
	// MaxAge is the age from which a pending event or an open transaction is a finding.
	MaxAge time.Duration
	// OwnBacklog returns the age of the oldest event and the number of dead letters, without the events
	// that were cancelled or are for customers. It may be nil.
	OwnBacklog func(context.Context, driver.Report) (oldestSeconds float64, dead int64)
}

// DefaultMaxAge is the usual [Database].MaxAge.
const DefaultMaxAge = 5 * time.Minute

// Adopted is an outbox table that is not ours, in the schema of ours.
type Adopted struct {
	Table string
	// Faults compares the table with its mapping. It is called once the store is open.
	Faults func(context.Context) (Findings, error)
}

// Checkup is the result of an examination.
type Checkup struct {
	// Server is product and version; "" where the store did not open.
	Server string `json:"server,omitempty"`
	// Checked names the checks that ran to their end.
	Checked []string `json:"checked"`
	// Findings begin with those that need action.
	Findings []Finding `json:"findings"`
}

// Finding is something that an operator should know. It has no payload and no key.
type Finding struct {
	Check    string   `json:"check"`
	Severity Severity `json:"severity"`
	Problem  string   `json:"problem"`
	Hint     string   `json:"hint"`
	// Session is the one that causes it, where there is one.
	Session *Session `json:"session,omitempty"`
}

// Severity says what a finding asks of its reader.
type Severity string

// The severities, which sort in this order.
const (
	Action  Severity = "action"  // something has to be done
	Note    Severity = "note"    // a trade-off that may be intended
	Unknown Severity = "unknown" // the check could not be made, or not in full
)

// Actions counts the findings that need action.
func (c Checkup) Actions() (n int) {
	for _, f := range c.Findings {
		if f.Severity == Action {
			n++
		}
	}
	return n
}

// Session is somebody's connection to the server. What the examining role may not see
// of it is empty.
type Session struct {
	PID         int64  `json:"pid"`
	User        string `json:"user,omitempty"`
	Application string `json:"application,omitempty"`
	State       string `json:"state,omitempty"`
	// AgeSeconds is that of its transaction.
	AgeSeconds float64 `json:"age_seconds,omitempty"`
	// Query is its latest statement, up to the first value.
	Query string `json:"query,omitempty"`
}

// Checker lists the checks that are specific to a kind of database.
type Checker interface {
	Checks(Database) ([]Check, error)
}

// Check is one question to a database.
type Check struct {
	Name string
	// Run returns an error, beside its findings so far, if it cannot finish the check.
	// Examine sets each finding's Check.
	Run func(context.Context) (Findings, error)
	// OfTables omits the check if the store did not open, because it would repeat why.
	OfTables bool
}

// BranchesCheck names the check for what would refuse the copies of an event. A relay makes it too.
const BranchesCheck = "branches"

// CheckTime bounds one check: a locked table must not hide who has locked it.
const CheckTime = 30 * time.Second

// Examine makes all checks of the database's kind, one after the other.
func Examine(ctx context.Context, d Database) Checkup {
	e := &exam{Database: d, opened: d.InUse, Checkup: Checkup{Checked: []string{}, Findings: []Finding{}}}
	var checks []Check
	if !d.InUse { // otherwise its relay has logged the findings
		checks = append(checks, Check{Name: "setup", Run: e.setup})
	}
	checks = append(checks, Check{Name: "backlog", Run: e.backlog, OfTables: true})
	// The report lists "disk" as checked only if the database has a disk_budget.
	if _, measures := d.Store.(storeapi.Sizer); measures && d.DiskBudget > 0 {
		checks = append(checks, Check{Name: "disk", Run: e.disk, OfTables: true})
	}
	if d.Checker != nil {
		ofServer, err := d.Checker.Checks(d)
		if err != nil {
			e.record("setup", unusable(err))
			return e.Checkup
		}
		checks = append(checks, ofServer...)
	}
	for _, c := range append(checks, d.More...) {
		if e.opened || !c.OfTables {
			e.run(ctx, c)
		}
	}
	slices.SortStableFunc(e.Findings, func(a, b Finding) int { return cmp.Compare(a.Severity, b.Severity) })
	return e.Checkup
}

// exam is an examination in progress.
type exam struct {
	Database
	Checkup
	opened bool
}

func (e *exam) run(ctx context.Context, c Check) {
	ctx, cancel := context.WithTimeout(ctx, CheckTime)
	defer cancel()
	found, err := c.Run(ctx)
	switch {
	case errclass.IsNoSpace(err):
		found.add(Action, "enlarge that disk or remove other files from it, and see docs/guides/disk-space.md", "the server's disk has no space left: %v", err)
	case err != nil:
		found.add(Unknown, cmp.Or(errclass.HintOf(err), "try again, or as an administrator of the database"), "not checked: %v", err)
	default:
		e.Checked = append(e.Checked, c.Name)
	}
	e.record(c.Name, found)
}

func (e *exam) record(check string, found Findings) {
	for _, f := range found {
		f.Check = check
		e.Findings = append(e.Findings, f)
	}
}

// Findings are the results of one check.
type Findings []Finding

func (f *Findings) add(s Severity, hint, format string, args ...any) {
	*f = append(*f, Finding{Severity: s, Problem: fmt.Sprintf(format, args...), Hint: hint})
}

// setup finds what a relay would exit for, or warn of, at its start.
func (e *exam) setup(ctx context.Context) (found Findings, _ error) {
	server, err := e.Store.Open(ctx)
	if err != nil {
		return unusable(err), nil
	}
	e.opened, e.Server = true, server.Describe
	var faults Findings
	if e.Adopted != nil {
		faults, err = e.Adopted.Faults(ctx)
	}
	adviser, advises := e.Store.(interface{ IsAdvice(driver.Finding) bool })
	for _, f := range server.Findings {
		severity := Action
		if schemachoice.IsWarning(f) || advises && adviser.IsAdvice(f) {
			severity = Note
		}
		found.add(severity, f.Hint, "%s", f.Problem)
	}
	return append(found, faults...), err
}

// unusable reports an error of the store. It is no check that could not be made: a
// relay would meet it too.
func unusable(err error) (found Findings) {
	found.add(Action, cmp.Or(errclass.HintOf(err), "see the other findings, and the server's log"), "a relay cannot work here: %v", err)
	return found
}

func (e *exam) backlog(ctx context.Context) (found Findings, _ error) {
	r, err := e.Store.Report(ctx)
	if err != nil {
		return unusable(err), nil
	}
	if many, ok := e.Store.(storeapi.MultiSchema); ok { // the report has tried each schema
		for _, t := range many.Troubles() {
			found.add(Action, cmp.Or(t.Hint, `"postrider doctor --schema SCHEMA" examines it`), "schema %q: %s", t.Schema, t.Problem)
		}
	}
	troubled := r.OldestPendingSeconds > e.MaxAge.Seconds() || r.DeadEvents > 0
	if troubled && e.OwnBacklog != nil {
		r.OldestPendingSeconds, r.DeadEvents = e.OwnBacklog(ctx, r)
	}
	if r.OldestPendingSeconds > e.MaxAge.Seconds() {
		found.add(Action, `"postrider status" shows its topic and whether a relay runs, "postrider why" what it waits for`,
			"the oldest pending event is %s old", time.Duration(r.OldestPendingSeconds)*time.Second)
	}
	if r.BlockedKeys > 0 {
		found.add(Action, `"postrider events --state held" lists them. `+advice.Blocked,
			"keys that wait for an operator: %d", r.BlockedKeys)
	}
	if r.DeadEvents > 0 {
		found.add(Note, `"postrider dead list" shows their causes`, "dead letters: %d", r.DeadEvents)
	}
	return found, nil
}

func (e *exam) disk(ctx context.Context) (found Findings, _ error) {
	used, err := e.Store.(storeapi.Sizer).DiskBytes(ctx)
	if err == nil && used > e.DiskBudget {
		found.add(Action, "deliver the backlog, shorten retention, or raise disk_budget", "the outbox takes %s, over the disk budget of %s",
			byteSize(used), byteSize(e.DiskBudget))
	}
	return found, err
}
