package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

// dryRunFlags are the flags of "relay --dry-run".
type dryRunFlags struct {
	on, asJSON, payload, plainKeys bool
	limit                          int
}

const (
	// maxDryRunLimit bounds the messages that a dry run holds in memory for one database.
	maxDryRunLimit = 5000
	// dryRunTimeout is the time that a dry run may take for each database.
	dryRunTimeout = time.Minute
)

func (f *dryRunFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&f.on, "dry-run", false, "print the next messages and exit; send nothing and change nothing")
	flags.IntVar(&f.limit, "limit", 10, "with --dry-run: the number of events to print for each database")
	flags.BoolVar(&f.asJSON, "json", false, "with --dry-run: print JSON")
	flags.BoolVar(&f.payload, "payload", false, "with --dry-run: print payloads and the values of the events' headers")
	flags.BoolVar(&f.plainKeys, "plain-keys", false, "with --dry-run: print keys in plain text instead of hashed")
}

// check refuses the flags of a dry run in a real one: "relay --limit 5" must not send everything.
func (f *dryRunFlags) check(cmd *cobra.Command) error {
	for _, name := range []string{"limit", "json", "payload", "plain-keys"} {
		if !f.on && cmd.Flags().Changed(name) {
			return wrong("--%s: only valid with --dry-run", name)
		}
	}
	if f.limit < 1 || f.limit > maxDryRunLimit {
		return wrong("--limit: must be from 1 to %d", maxDryRunLimit)
	}
	return nil
}

// dryRunResult is one database in "relay --dry-run --json".
type dryRunResult struct {
	Name           string                 `json:"name"`
	Messages       []relay.PreviewMessage `json:"messages"`
	Report         *relay.Report          `json:"report,omitempty"`
	Warnings       []dryRunWarning        `json:"warnings,omitempty"`
	SchemaTroubles []relay.SchemaTrouble  `json:"schema_troubles,omitempty"`
	Error          string                 `json:"error,omitempty"`
	Hint           string                 `json:"hint,omitempty"`
}

// dryRunWarning is a finding that a relay would log at its start.
type dryRunWarning struct {
	Problem string `json:"problem"`
	Hint    string `json:"hint,omitempty"`
}

// dryRun prints what a relay with this configuration would send next.
func (c *command) dryRun(ctx context.Context, cfg *config.Config, f dryRunFlags) error {
	noBroker := len(cfg.Brokers) == 0
	if noBroker { // a relay needs one, and a preview never calls it
		cfg.Brokers = []config.Broker{{Name: "default", URL: "stdout:"}}
		cfg.Routes = []config.Route{{Broker: "default"}}
	}
	f.plainKeys = f.plainKeys || cfg.Log.Keys == "plain"
	a, err := c.assemble(cfg, slog.New(slog.DiscardHandler), func(rc *relay.Config) { rc.PlainKeys = f.plainKeys })
	if err != nil {
		return err
	}
	defer a.close()
	ctx, cancel := context.WithTimeout(ctx, time.Duration(len(cfg.Databases))*dryRunTimeout)
	defer cancel()

	var results []dryRunResult
	var errs []error
	for i, p := range a.relay.Preview(ctx, relay.PreviewOptions{Limit: f.limit, Content: f.payload}) {
		r := newDryRunResult(cfg.Databases[i], p)
		if noBroker {
			r.Warnings = append(r.Warnings, dryRunWarning{
				Problem: "no broker is configured, so the default route is shown", Hint: "give --broker URL to see the destinations as that broker names them",
			})
		}
		results, errs = append(results, r), append(errs, r.failure())
	}
	if f.asJSON {
		errs = append(errs, c.printJSON(map[string]any{"databases": results}))
	} else {
		c.printDryRun(results, f)
	}
	return errors.Join(errs...)
}

func newDryRunResult(d config.Database, p relay.Preview) dryRunResult {
	r := dryRunResult{Name: d.Name, Messages: append([]relay.PreviewMessage{}, p.Messages...), Report: p.Report, SchemaTroubles: p.SchemaTroubles}
	for _, f := range p.Findings {
		r.Warnings = append(r.Warnings, dryRunWarning(f))
	}
	if p.Err != nil {
		var s outboxStatus
		s.fail(d, p.Err)
		r.Error, r.Hint = s.Error, s.Hint
	}
	return r
}

// count is the number of listed events with one of the outcomes.
func (r dryRunResult) count(outcomes ...relay.Outcome) (n int) {
	for _, m := range r.Messages {
		if slices.Contains(outcomes, m.Outcome) {
			n++
		}
	}
	return n
}

// failure is why the dry run of a database ends with exit code 1, or nil.
func (r dryRunResult) failure() error {
	if r.Error != "" {
		return databaseError(r.Name, r.Error, r.Hint)
	}
	var s outboxStatus
	s.Name, s.SchemaTroubles = r.Name, r.SchemaTroubles
	errs := s.unserved()
	if n := r.count(relay.OutcomeRefused, relay.OutcomeNoRoute); n > 0 {
		errs = append(errs, fmt.Errorf("database %q: %d of the listed events would be refused or have no route", r.Name, n))
	}
	return errors.Join(errs...)
}
