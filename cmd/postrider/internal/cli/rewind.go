package cli

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/input"
	"github.com/postrider/postrider/internal/operate"
)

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
	one := cfg.Consumers[0]
	source, err := plugins.NewSource(one)
	if err != nil {
		return mistake{fmt.Errorf("from: %w", err)}
	}
	defer closeSource(source)
	table, err := openTable(c.conn, cfg.Databases[0])
	if err != nil {
		return err
	}
	defer table.Close() //nolint:errcheck // the work is done or has failed
	done, err := consume.Rewind(ctx, consume.Config{Name: one.Name, Source: source, Table: table}, since)
	moved, withdrawn, reach := 0, 0, since.Format(time.RFC3339)
	for _, p := range done {
		if p.Moved {
			moved, withdrawn = moved+1, withdrawn+p.Withdrawn
			fmt.Fprintln(c.term.stdout, oneLine(p.Partition))
		}
		if warnOfRewind(c.term, p); p.Short {
			reach = since.Format(time.RFC3339) + ", or to where the broker's log begins"
		}
	}
	if withdrawn > 0 {
		fmt.Fprintf(c.term.stdout, "%s will be read again, after the older ones; until then, see the dead letters of the class \"withdrawn\"\n", english.Plural(withdrawn, "waiting event", ""))
		err = cmp.Or(err, c.outlastBuffers(ctx, cfg.Databases[0]))
	}
	if err == nil {
		fmt.Fprintf(c.term.stdout, "rewound %s to %s\n", english.Plural(moved, "partition", ""), reach)
		fmt.Fprintln(c.term.stderr, "note: "+bringsErasedBack)
	}
	return err
}

const bringsErasedBack = `erased events come back if the broker still has them, so repeat "postrider erase" afterwards`

// rewinding returns the partitions in which a consumer's rewind is unfinished.
func rewinding(ctx context.Context, conn connector, d config.Database, name string) ([]string, error) {
	table, err := openTable(conn, d)
	if err != nil {
		return nil, err
	}
	defer table.Close() //nolint:errcheck // it only read
	return consume.Rewinding(ctx, consume.Config{Name: name, Table: table})
}

// bufferTime is a little longer than a relay sends rows from its buffer without reading them again.
const bufferTime = 11 * time.Second

// outlastBuffers returns when no running consumer can still send a withdrawn event.
func (c *consumeCommand) outlastBuffers(ctx context.Context, d config.Database) error {
	over := time.After(bufferTime)
	var leases []operate.Lease
	err := c.conn.withOutbox(ctx, d, func(o operate.Outbox) (err error) {
		leases, err = o.Backend.Monitor().Leases(ctx)
		return err
	})
	if err == nil && len(leases) == 0 {
		return nil
	}
	fmt.Fprintf(c.term.stderr, "waiting %v until the running consumer has dropped them from its buffer\n", bufferTime)
	select {
	case <-over:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the consumer is rewound, but may send newer events for up to %v: %w", bufferTime, ctx.Err())
	}
}

// warnOfRewind says what the broker no longer has.
func warnOfRewind(term *terminal, p consume.Rewound) {
	name := oneLine(p.Partition)
	switch {
	case p.Short && p.Begins.IsZero():
		fmt.Fprintf(term.stderr, "warning: %s: the broker has removed all messages, so none comes again\n", name)
	case p.Short:
		fmt.Fprintf(term.stderr, "warning: %s: the log begins at %s, and the broker has removed the messages before that\n", name, p.Begins.UTC().Format(time.RFC3339))
	}
	if p.Kept > 0 {
		fmt.Fprintf(term.stderr, "warning: %s: the rewound events follow %s that the broker no longer has\n", name, english.Plural(p.Kept, "waiting event", ""))
	}
}
