package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/existing"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/doctor"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/adopted"
)

// databaseCheckup is what doctor found out about one database. The names of its fields
// are stable.
type databaseCheckup struct {
	Name string `json:"name"`
	// State is "fine", "findings" if one needs action, or "unreachable".
	State string `json:"state"`
	Error string `json:"error,omitempty"`
	Hint  string `json:"hint,omitempty"`
	doctor.Checkup
}

func (c *command) examineDatabase(ctx context.Context, d config.Database, maxAge time.Duration) databaseCheckup {
	unreachable := func(err error) databaseCheckup {
		return databaseCheckup{
			Name: d.Name, State: "unreachable", Error: oneLine(trimName(d, err)), Hint: relay.HintOf(err),
			Checkup: doctor.Checkup{Checked: []string{}, Findings: []doctor.Finding{}},
		}
	}
	db, err := c.open(ctx, d, false)
	if err != nil {
		return unreachable(err)
	}
	defer db.Close() //nolint:errcheck // it only read
	store, err := plugins.NewStore(d, plugins.StoreOptions{Remember: c.remember})
	if err != nil {
		return unreachable(err)
	}
	defer store.Close() //nolint:errcheck // likewise
	patient := doctor.Database{
		DB: db.DB, Dialect: db.dialect, Names: db.names, Store: store, DiskBudget: int64(d.DiskBudget), MaxAge: maxAge,
	}
	if d.IsPattern() { // the store answers for the other schemas
		patient.Names.Schema = d.Hub
	}
	if d.Columns == nil {
		patient.History, patient.Doorbell = d.Retention > 0, d.Doorbell != "off" && d.Claim != relay.ClaimCompeting
	} else {
		patient.Adopted = &doctor.Adopted{Table: d.Table, Faults: func(ctx context.Context) ([]relay.Finding, error) { return faultsOf(ctx, d, db) }}
	}
	publication, err := publicationOf(d, db.dialect, false)
	if err != nil {
		return unreachable(err)
	}
	if publication != nil {
		patient.Tail = &doctor.Tail{Publication: *publication, Connect: func(ctx context.Context) error {
			return plugins.TryReplication(ctx, d, plugins.StoreOptions{Remember: c.remember})
		}}
	}
	if d.Read == relay.ReadTail && logsEveryTable(db.dialect) {
		patient.Tail = &doctor.Tail{}
	}
	found := databaseCheckup{Name: d.Name, State: "fine", Checkup: doctor.Examine(ctx, patient)}
	if found.Actions() > 0 {
		found.State = "findings"
	}
	return found
}

// faultsOf is the worst of what adopt would say of a table.
func faultsOf(ctx context.Context, d config.Database, db *connection) (faults []relay.Finding, err error) {
	mapping, err := adopted.ParseMapping(d.Columns)
	if err != nil {
		return nil, err
	}
	table, err := existing.Look(ctx, db.DB, db.dialect, db.names.Schema, d.Table)
	if err != nil {
		return nil, err
	}
	for _, w := range table.Weaknesses(mapping) {
		if w.Fault {
			faults = append(faults, relay.Finding{Problem: "table " + d.Table + ": " + w.Problem, Hint: w.Cure})
		}
	}
	return faults, nil
}

func (c *command) printDatabaseCheckups(checkups []databaseCheckup) {
	say := func(indent, format string, args ...any) {
		fmt.Fprintln(c.stdout, indent+c.secrets.Scrub(oneLine(fmt.Sprintf(format, args...))))
	}
	for _, d := range checkups {
		switch d.State {
		case "unreachable":
			say("", "database %q: cannot be used", d.Name)
			say("  ", "%s", d.Error)
			if d.Hint != "" {
				say("    ", "hint: %s", d.Hint)
			}
			continue
		case "fine":
			say("", "database %q: fine, %s", d.Name, d.Server)
		default:
			say("", "database %q: %s", d.Name, d.Server)
		}
		for _, f := range d.Findings {
			say("  ", "%s (%s): %s", f.Severity, f.Check, f.Problem)
			say("    ", "hint: %s", f.Hint)
		}
		say("  ", "checked: %s", strings.Join(d.Checked, ", "))
	}
}
