package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/input"
)

// rewindTimeout bounds the whole command, which only reads and writes positions.
const rewindTimeout = time.Minute

func newRewindCommand(a *app) *cobra.Command {
	c := &consumeCommand{term: a.term, loader: a.loader, conn: a.conn}
	var since string
	var yes bool
	cmd := &cobra.Command{Use: "rewind --consumer NAME --since TIME --yes", Args: cobra.NoArgs}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		t, err := input.Time(since, time.Now(), input.Past)
		switch {
		case c.loader.flags.consumer == "" || since == "":
			return wrong("--consumer and --since are required")
		case err != nil:
			return wrong("--since: %w", err)
		case !yes:
			return wrongWithHint("add --yes", "a rewind delivers every message since %s again, and cannot be undone", t.Format(time.RFC3339))
		}
		cfg, err := c.load(cmd)
		if err != nil {
			return err
		}
		c.loader.logNotes(c.term.logger(cfg.Log))
		return c.rewind(cmd.Context(), cfg, t)
	}
	flags := cmd.Flags()
	flags.StringVar(&c.from, "from", "", "`URL` of the consumer's broker, or @FILE to read it from a file")
	flags.StringVar(&since, "since", "", "`TIME` from which to read again, or a duration before now (required)")
	flags.BoolVar(&yes, "yes", false, "confirm the rewind")
	return cmd
}

func (c *consumeCommand) rewind(ctx context.Context, cfg *config.Config, since time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, rewindTimeout)
	defer cancel()
	one := cfg.Consumers[0]
	source, err := plugins.NewSource(one)
	if err != nil {
		return mistake{fmt.Errorf("from: %w", err)}
	}
	defer closeSource(source)
	table, err := c.openTable(cfg.Databases[0])
	if err != nil {
		return err
	}
	defer table.Close() //nolint:errcheck // the work is done or has failed
	moved, err := consume.Rewind(ctx, consume.Config{Name: one.Name, Source: source, Table: table}, since)
	for _, name := range moved {
		fmt.Fprintln(c.term.stdout, oneLine(name))
	}
	if err == nil {
		fmt.Fprintf(c.term.stdout, "rewound %s to %s\n", english.Plural(len(moved), "partition", ""), since.Format(time.RFC3339))
	}
	return err
}
