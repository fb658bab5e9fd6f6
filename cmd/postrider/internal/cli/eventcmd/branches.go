package eventcmd

import (
	"fmt"
	"maps"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
)

// inBranch continues a line about a copy.
func inBranch(branch string) string {
	if branch == "" {
		return ""
	}
	return fmt.Sprintf(" in branch %q", branch)
}

// withoutEmpty removes a column in which no row has a text.
func withoutEmpty(column string, rows [][]any) [][]any {
	at := slices.Index(rows[0], any(column))
	if !slices.ContainsFunc(rows[1:], func(row []any) bool { return row[at] != "" }) {
		for i := range rows {
			rows[i] = slices.Delete(rows[i], at, at+1)
		}
	}
	return rows
}

// branchNotes says what a plan leaves out, or cannot send, because of branches.
func branchNotes(p *operate.Plan, f operate.Filter) (notes []string) {
	for _, branch := range p.FormerBranches {
		notes = append(notes, fmt.Sprintf(`%q is no longer a branch of its topic; its copies will wait; %s`, branch, advice.FormerBranch(branch)))
	}
	for _, branch := range slices.Sorted(maps.Keys(p.Unrouted)) {
		notes = append(notes, fmt.Sprintf(`%s left out, because no route is known to have the branch %q; %s`,
			english.Plural(int(p.Unrouted[branch]), "copy is", "copies are"), branch, advice.FormerBranch(branch)))
	}
	if p.Unsplit > 0 {
		remedy := "if the branch still takes new events, pause it and repeat the command, or leave out --branch"
		if f.Destination != "" {
			remedy = "to keep the copies from the destination, pause it and repeat the command when a relay has made them"
		}
		notes = append(notes, fmt.Sprintf("%s not split yet; %s", english.Plural(int(p.Unsplit), "further event is", "further events are"), remedy))
	}
	switch {
	case f.Branch == "" || p.Total == 0:
	case p.Action == operate.Replay:
		notes = append(notes, "this is no backfill: the branch gets only events that it had before")
	case p.Action == operate.Erase, p.Action == operate.Prune, p.Action == operate.Discard:
		notes = append(notes, "the copies for other branches keep their payloads; leave out --branch to remove those too")
	}
	return notes
}

// copiesLeft returns an error if a relay has split events during their cancellation, and a copy may
// have been sent or may still wait. copies and err are the results of [operate.Outbox.CancelCopies].
func copiesLeft(op, copies operate.Operation, err error) error {
	const again = "repeat the command"
	switch {
	case err != nil:
		return relay.Hint(fmt.Errorf("copies of the events of operation %d may still wait: %w", op.ID, err), again)
	case copies.ID == 0:
		return nil
	case copies.Stage != operate.Finished:
		return relay.Hint(fmt.Errorf("operation %d was aborted, so copies of the events still wait", copies.ID), again)
	case op.Missed+copies.Missed > 0:
		return relay.Hint(fmt.Errorf("a relay has split or delivered events during the cancellation: %s cancelled afterwards, and others may have been sent",
			english.Plural(int(copies.Done), "copy was", "copies were")),
			fmt.Sprintf(`"postrider operations show %d --events" names the events, and "postrider why" shows each branch; %s for any that still wait`, op.ID, again))
	}
	return nil
}
