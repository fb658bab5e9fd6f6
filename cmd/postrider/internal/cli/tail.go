package cli

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/tail"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/store/adopted"
)

// tailFlags say how deliveries are printed.
type tailFlags struct {
	asJSON, payload, plainKeys bool
	limit                      uint
}

func (c *command) tail() *cobra.Command {
	var f tailFlags
	cmd := &cobra.Command{Use: "tail", Args: cobra.NoArgs}
	selected, flags := &selection{cmd: cmd}, cmd.Flags()
	flags.StringVar(&selected.filter.Topic, "topic", "", "show only this topic; * matches any text")
	flags.StringVar(&selected.filter.Key, "key", "", "show only this ordering key")
	flags.StringVar(&selected.filter.Type, "type", "", "show only this event type")
	flags.StringVar(&selected.since, "since", "", "start at this `time` instead of now, such as 10m for ten minutes ago")
	flags.UintVar(&f.limit, "limit", 0, "exit after this `number` of deliveries (default: run until Ctrl-C)")
	flags.BoolVar(&f.payload, "payload", false, "also print payloads and headers")
	flags.BoolVar(&f.plainKeys, "plain-keys", false, "print keys in plain text instead of hashed")
	flags.BoolVar(&f.asJSON, "json", false, "print one JSON object per line")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, os.Interrupt)
		defer stop()
		context.AfterFunc(ctx, stop) // a second signal ends a process that is blocked on its output
		cmd.SetContext(ctx)
		err := c.takeSchemaOff(ctx, &selected.filter.Topic)
		if err == nil {
			err = c.atDesk(cmd, func(ctx context.Context, d desk) error {
				filter, err := selected.read(ctx, d, nil)
				if err != nil {
					return err
				}
				d.plainKeys = d.plainKeys || f.plainKeys
				return c.follow(ctx, d, filter, f)
			})
		}
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	return cmd
}

func (c *command) follow(ctx context.Context, d desk, filter operate.Filter, f tailFlags) error {
	history, since, err := c.historyOf(ctx, d, filter)
	if err != nil {
		return err
	}
	fmt.Fprintf(c.stderr, "showing the deliveries of database %q since %s; press Ctrl-C to stop\n", d.database.Name, since.Format(time.RFC3339))
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var shown uint
	var outputErr error
	err = tail.New(history, since, func(ctx context.Context, e operate.Event) error {
		line, err := c.tailLine(ctx, d, e, f)
		if err != nil {
			return err
		}
		_, outputErr = fmt.Fprintln(c.stdout, line)
		if shown++; outputErr != nil || shown == f.limit {
			stop()
		}
		return nil
	}).Run(ctx, func(err error) {
		if err == nil {
			fmt.Fprintln(c.stderr, "the history can be read again; continuing where it stopped")
			return
		}
		fmt.Fprintf(c.stderr, "warning: cannot read the history, retrying: %s\n", c.secrets.Scrub(oneLine(err.Error())))
	})
	if outputErr != nil {
		return outputErr
	}
	return err
}

// historyOf returns the history of a database, and the time from which to follow it.
func (c *command) historyOf(ctx context.Context, d desk, filter operate.Filter) (_ tail.History, since time.Time, err error) {
	column := ""
	if d.database.Columns != nil {
		mapping, err := adopted.ParseMapping(d.database.Columns)
		if err == nil {
			column, err = tail.SentColumn(mapping, d.database.Table)
		}
		if err != nil {
			return nil, since, err
		}
	}
	if column == "" && d.database.Retention == 0 {
		return nil, since, operate.Refuse("set the database's retention to a time such as 1h, and restart the relays",
			"retention is 0s, so the relays keep no history of deliveries that tail could show")
	}
	if since = filter.Since; since.IsZero() {
		if since, err = d.Now(ctx); err != nil {
			return nil, since, err
		}
	}
	history := tail.Marked{Outbox: d.Outbox, Filter: filter}
	if column == "" {
		return tail.Own{Marked: history}, since, nil
	}
	fmt.Fprintf(c.stderr, "note: each poll searches table %q by column %q; without an index on that column, a large table is polled less often\n", d.database.Table, column)
	return history, since.Truncate(time.Second), nil // the column may hold whole seconds
}

func (c *command) tailLine(ctx context.Context, d desk, e operate.Event, f tailFlags) (_ string, err error) {
	events := []operate.Event{e}
	d.hideKeys(events)
	line := tail.Line{Database: d.database.Name, Event: events[0]}
	if f.payload {
		if line.Content, err = d.Content(ctx, e); err != nil {
			return "", err
		}
	}
	if !f.asJSON {
		return c.secrets.Scrub(line.Text()), nil
	}
	for _, text := range []*string{&line.Topic, &line.Key, &line.Type, &line.Cause} {
		*text = c.secrets.Scrub(*text)
	}
	if line.Content != nil && len(line.Headers) > 0 {
		line.Headers = []byte(c.secrets.Scrub(string(line.Headers)))
	}
	return line.JSON()
}
