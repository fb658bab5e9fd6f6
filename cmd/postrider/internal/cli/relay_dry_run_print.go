package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
)

// printDryRun prints a block for each event and a summary for each database. Warnings go
// to the error output.
func (c *command) printDryRun(results []dryRunResult, f dryRunFlags) {
	listed := false
	for i, r := range results {
		if i > 0 {
			fmt.Fprintln(c.stdout)
		}
		for _, m := range r.Messages {
			c.printRows(messageRows(m, f.payload))
			fmt.Fprintln(c.stdout)
			listed = true
		}
		c.printDryRunSummary(r)
		for _, w := range r.Warnings {
			fmt.Fprintln(c.stderr, c.secrets.Scrub(oneLine(fmt.Sprintf("warning: database %q: %s", r.Name, withHint(w.Problem, w.Hint)))))
		}
	}
	if listed && !f.plainKeys {
		fmt.Fprintln(c.stderr, "Keys are hashed; --plain-keys prints them.")
	}
	if listed && !f.payload {
		fmt.Fprintln(c.stderr, "Payloads and the values of the events' own headers are hidden; --payload prints them.")
	}
	fmt.Fprintln(c.stderr, "Dry run: nothing was sent and nothing was changed.")
}

func (c *command) printDryRunSummary(r dryRunResult) {
	if r.Error != "" {
		fmt.Fprintf(c.stdout, "%s: cannot be read\n", r.Name)
		return
	}
	send := r.count(relay.OutcomeSend)
	fmt.Fprintf(c.stdout, "%s: listed %d, would send %d, would not send %d\n", r.Name, len(r.Messages), send, len(r.Messages)-send)
	if all := r.Report; all != nil {
		more := boundMark(*all)
		fmt.Fprintf(c.stdout, "whole outbox: pending %d%s, held %d%s, scheduled %d%s\n", all.PendingEvents, more, all.HeldEvents, more, all.ScheduledEvents, more)
		c.printLeftOut(*all)
	}
	for _, t := range r.SchemaTroubles {
		fmt.Fprintln(c.stdout, c.secrets.Scrub(oneLine(fmt.Sprintf("schema %s: %s", t.Schema, t.Problem))))
	}
}

func messageRows(m relay.PreviewMessage, payload bool) [][]any {
	rows := [][]any{
		{"event", m.Identity},
		{"outcome", strings.TrimSuffix(string(m.Outcome)+": "+m.Reason, ": ")},
		{"topic", m.Topic},
		{"key", m.Key},
	}
	if m.Broker != "" {
		rows = append(rows, []any{"route", fmt.Sprintf("broker %s, format %s", m.Broker, m.Format)})
	}
	if m.Destination == "" { // no message can be made
		return rows
	}
	rows = append(rows, []any{"destination", m.Destination}, []any{"content type", m.ContentType})
	for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
		rows = append(rows, []any{"header", name + ": " + m.Headers[name]})
	}
	if m.Tombstone {
		return append(rows, []any{"size", "no body (a tombstone)"})
	}
	rows = append(rows, []any{"size", fmt.Sprintf("%d bytes", m.Bytes)})
	if payload {
		rows = append(rows, []any{"payload", listedEvent{Content: &operate.Content{Payload: m.Payload}}.payloadText()})
	}
	return rows
}
