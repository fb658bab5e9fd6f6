package capture

// A trigger runs with the privileges of its definer, so the application needs none on the outbox.
// If the definer is dropped or loses a privilege, the application's inserts fail.
//
// An installation therefore gives a trigger to a role if it can. It gives it to its own login only
// when told to, or if a trigger of the outbox depends on a login already. It takes over every other
// trigger, unless that is known to run as a role with all privileges.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/relay"
)

// account is a user or a role that a trigger runs as, or could.
type account struct {
	name string
	// role says that nobody logs in as it. owner says that it owns the outbox, and so lasts as long.
	role, owner bool
	// permanent says that it cannot be dropped, like PostgreSQL's bootstrap superuser.
	permanent bool
	// fault says why the account cannot run a table's trigger, or "". It is nil if its privileges are hidden.
	fault func(TableName) string
}

func (a account) faultOn(table TableName) string {
	if a.fault == nil {
		return ""
	}
	return a.fault(table)
}

// lasts reports whether a table's trigger is known to work, also after a rotation of logins.
func (a account) lasts(table TableName) bool {
	return (a.role || a.owner) && a.fault != nil && a.fault(table) == ""
}

// isPassing reports whether the account is a login that a rotation may drop. PostgreSQL refuses to
// drop the outbox's owner, and MySQL's root outlasts any role, which a dump leaves behind.
func (a account) isPassing() bool {
	return !a.role && !a.owner && !a.permanent && !strings.HasPrefix(a.name, "root@")
}

// installer is the user who plans an installation.
type installer struct {
	name string
	// roles returns the other accounts to which it may give a table's trigger.
	roles func(TableName) []string
	// mayReplace reports whether it may replace a table's trigger.
	mayReplace func(TableName) bool
	// getRole returns the step after which roles has an account for the table.
	getRole func(TableName) string
}

// definers reads each account once.
type definers struct {
	db     *Database
	outbox TableName
	read   map[string]account
}

func newDefiners(d *Database, schema string) definers {
	return definers{d, TableName{schema, d.names.Table}, map[string]account{}}
}

func (s definers) account(ctx context.Context, name string) (account, error) {
	if a, ok := s.read[name]; ok {
		return a, nil
	}
	a, err := s.db.kind.account(ctx, s.db.db, s.outbox, name)
	if err != nil {
		return a, fmt.Errorf("read the privileges of %s: %w", name, err)
	}
	s.read[name] = a
	return a, nil
}

// choose returns the definer for a new trigger.
func (s definers) choose(ctx context.Context, user installer, table TableName) (account, error) {
	for _, name := range user.roles(table) {
		if a, err := s.account(ctx, name); err != nil || a.lasts(table) {
			return a, err
		}
	}
	return s.account(ctx, user.name)
}

// assign adds the triggers to take over to a difference, and gives each new trigger its definer.
// refusal says why one of them could not run.
func (s definers) assign(ctx context.Context, diff *difference) (refusal, _ error) {
	user, err := s.db.kind.installer(ctx, s.db.db, s.outbox)
	if err != nil {
		return nil, fmt.Errorf("read the user's roles: %w", err)
	}
	acceptsLogin, err := s.acceptsLogin(ctx, slices.Concat(diff.kept, diff.surplus))
	if err != nil {
		return nil, err
	}
	for _, t := range diff.kept {
		replace, err := s.takesOver(ctx, user, t)
		if err != nil {
			return nil, err
		}
		if replace {
			diff.surplus = append(diff.surplus, t)
			diff.missing = append(diff.missing, s.db.wanted(diff.schema, diff.rows[t.table]))
		}
	}
	for i, t := range diff.missing {
		a, err := s.choose(ctx, user, t.table)
		if err != nil {
			return nil, err
		}
		if fault := a.faultOn(t.table); fault != "" && refusal == nil {
			refusal = relay.Hint(fmt.Errorf("the trigger of table %s would run as %s, which %s", t.table, a.name, fault), s.db.kind.definerNeeds)
		}
		if a.isPassing() && !acceptsLogin && refusal == nil {
			refusal = relay.Hint(fmt.Errorf("the trigger of table %s would run as the login %s instead of a role, so dropping that login would fail the application's inserts", t.table, a.name),
				"pass --as-login if that login will stay, or first "+user.getRole(t.table))
		}
		diff.missing[i].name = triggerName(t.body, a.name)
		if a.role || a.owner { // otherwise it is whoever runs the statements
			diff.missing[i].definer = a.name
		}
	}
	return refusal, nil
}

// acceptsLogin reports whether the operator has accepted a login as a definer, now or earlier.
func (s definers) acceptsLogin(ctx context.Context, present []trigger) (bool, error) {
	for _, t := range present {
		if a, err := s.account(ctx, t.definer); err != nil || a.isPassing() {
			return true, err
		}
	}
	return s.db.AsLogin, nil
}

func (s definers) takesOver(ctx context.Context, user installer, t trigger) (bool, error) {
	present, err := s.account(ctx, t.definer)
	if err != nil || present.lasts(t.table) {
		return false, err
	}
	if present.faultOn(t.table) != "" {
		return true, nil
	}
	next, err := s.choose(ctx, user, t.table)
	return next.name != present.name && next.faultOn(t.table) == "" && user.mayReplace(t.table), err
}

// Definers has an action for each account that cannot run its triggers, and a note for each
// other login that the application's inserts depend on.
func (d Coverage) Definers(ctx context.Context) (found doctor.Findings, _ error) {
	diff, err := d.compare(ctx, nil)
	if err != nil {
		return nil, err
	}
	var names []string
	tables := map[string][]TableName{}
	for _, t := range diff.surplus {
		if t.enabled {
			names, tables[t.definer] = append(names, t.definer), append(tables[t.definer], t.table)
		}
	}
	slices.Sort(names)
	accounts := newDefiners(d.Database, diff.schema)
	for _, name := range slices.Compact(names) {
		a, err := accounts.account(ctx, name)
		if err != nil {
			return found, err
		}
		found = append(found, a.findings(tables[name])...)
	}
	return found, nil
}

func (a account) findings(tables []TableName) doctor.Findings {
	failing := slices.DeleteFunc(slices.Clone(tables), func(t TableName) bool { return a.faultOn(t) == "" })
	if len(failing) > 0 {
		return doctor.Findings{{
			Severity: doctor.Action,
			Problem:  fmt.Sprintf("%s as %s, which %s, so the application's inserts fail or are not sent", triggersRun(failing), a.name, a.fault(failing[0])),
			Hint:     install + " as a user who has the privileges",
		}}
	}
	if a.role || a.permanent {
		return nil
	}
	hint := "before you retire that login, " + install + " as its successor"
	if a.owner {
		hint = "before you retire that login, run REASSIGN OWNED BY " + postgres.Quote(a.name) + " TO a role without LOGIN"
	}
	return doctor.Findings{{
		Severity: doctor.Note, Hint: hint,
		Problem: fmt.Sprintf("%s as %s, so the application's inserts fail without that login and its privileges", triggersRun(tables), a.name),
	}}
}

func triggersRun(tables []TableName) string {
	if len(tables) == 1 {
		return fmt.Sprintf("the trigger of table %s runs", tables[0])
	}
	return fmt.Sprintf("the triggers of table %s and %d more run", tables[0], len(tables)-1)
}
