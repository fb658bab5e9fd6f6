package consumercmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/dustin/go-humanize/english"

	"github.com/postrider/postrider/cmd/postrider/internal/reconcile"
	"github.com/postrider/postrider/internal/text/escape"
	"github.com/postrider/postrider/relay"
)

// listOrphans prints nothing but ids to the standard output, so that xargs can pass them to "cancel".
func (c *reconcileCommand) listOrphans(ctx context.Context, s sides) error {
	o, err := c.readOptions(ctx, s.session)
	if err != nil {
		return err
	}
	o.Progress = readingProgress(c.Term)
	found, err := reconcile.FindOrphans(ctx, s.producer, s.consumer, o, c.onlyProducer)
	if err != nil {
		return err
	}
	if err := c.printOrphans(s, found); err != nil {
		return err
	}
	const findOthers = "the listed events are orphans; to find the others, compare the consumer's own tables with the producer's"
	if found.InboxPruned {
		return relay.Hint(
			errors.New("the list may be incomplete: neither the consumer's history nor its pruned inbox is known to have every event since the backup"),
			findOthers+`, and raise the retention and the inbox_retention of "postrider consume" so that no more expire`)
	}
	if found.Unknown > 0 {
		return relay.Hint(
			fmt.Errorf("the list may be incomplete: the consumer's history lacks %s that arrived since the backup", english.Plural(int(found.Unknown), "event", "")),
			findOthers+`, and raise the retention of "postrider consume" so that no more expire`)
	}
	return nil
}

func (c *reconcileCommand) printOrphans(s sides, found *reconcile.Orphans) error {
	if c.runner.AsJSON {
		s.session.HideKeys(found.Events)
		return c.Term.PrintJSONIf(true, map[string]any{"database": s.session.Database.Name, "orphans": found})
	}
	unknown := strconv.FormatInt(found.Unknown, 10)
	if found.InboxPruned {
		unknown = "?"
	}
	fmt.Fprintf(c.Term.Stderr, "consumer %q: checked=%d orphans=%d (waiting=%d applied=%d dead=%d) unknown=%s\n",
		found.Consumer, found.Checked, len(found.Events), found.Waiting, found.Applied, found.Dead, unknown)
	for _, note := range found.Notes {
		fmt.Fprintln(c.Term.Stderr, "note: "+escape.OneLine(note.Text))
	}
	out := bufio.NewWriter(c.Term.Stdout)
	for _, e := range found.Events {
		fmt.Fprintln(out, e.Identity)
	}
	return out.Flush()
}
