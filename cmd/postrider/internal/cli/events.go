package cli

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
)

func (c *command) events() *cobra.Command {
	cmd := &cobra.Command{Use: "events [ID...]", Args: cobra.ArbitraryArgs}
	return c.listing(cmd, cmd.Flags().String("state", "pending", "state to list: pending (includes held), held, scheduled, delivered or dead"), false)
}

func (c *command) dead() *cobra.Command {
	cmd := &cobra.Command{Use: "dead"}
	state := string(operate.Dead)
	cmd.AddCommand(
		c.listing(&cobra.Command{Use: "list", Args: cobra.NoArgs}, &state, false),
		c.listing(&cobra.Command{Use: "show ID", Args: cobra.ExactArgs(1)}, &state, true),
		c.acting(operate.RetryDead, "retry [ID...]"),
		c.acting(operate.Discard, "discard [ID...]"),
	)
	return cmd
}

// listedEvent is an event with what it carries, if that was asked for.
type listedEvent struct {
	operate.Event
	*operate.Content
}

// listing makes cmd list the events of a state, as a table or in detail.
func (c *command) listing(cmd *cobra.Command, state *string, detail bool) *cobra.Command {
	selected, asJSON, flags := selectionFlags(cmd), jsonFlag(cmd), cmd.Flags()
	limit := flags.Int("limit", 50, "maximum number of events to list")
	after := flags.String("after", "", "continue at this `cursor`, which the previous page printed")
	payload := flags.Bool("payload", false, "also print payloads and headers")
	plainKeys := flags.Bool("plain-keys", false, "print keys in plain text instead of hashed")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := c.takeSchemaOff(cmd.Context(), &selected.filter.Topic); err != nil {
			return err
		}
		return c.atDesk(cmd, func(ctx context.Context, d desk) error {
			filter, err := selected.read(ctx, d, args)
			if err != nil {
				return err
			}
			events, next, err := d.Events(ctx, operate.State(*state), filter, *after, *limit)
			if err != nil {
				return err
			}
			if detail && len(events) == 0 {
				return relay.Hint(errors.New("no dead letter has this id"), `"postrider why ID" says where the event is`)
			}
			d.plainKeys = d.plainKeys || *plainKeys
			d.hideKeys(events)
			listed := make([]listedEvent, len(events))
			for i, e := range events {
				if listed[i].Event = e; *payload {
					if listed[i].Content, err = d.Content(ctx, e); err != nil {
						return err
					}
				}
			}
			switch {
			case *asJSON:
				return c.printJSON(map[string]any{"database": d.database.Name, "events": listed, "next": next})
			case len(events) == 0:
				fmt.Fprintf(c.stdout, "no %s events\n", *state)
			case detail || *payload:
				c.printDetails(listed)
			default:
				c.printEvents(events)
			}
			if next != "" {
				fmt.Fprintln(c.stderr, "more: --after "+next)
			}
			return nil
		})
	}
	return cmd
}

func (c *command) printEvents(events []operate.Event) {
	rows := [][]any{{"ROW", "EVENT", "TOPIC", "KEY", "TYPE", "STATE", "SINCE", "ATTEMPTS", "CAUSE"}}
	for _, e := range events {
		rows = append(rows, []any{
			c.shorten(e.Row, nameWidth), c.shorten(e.Identity, nameWidth), c.shorten(e.Topic, nameWidth), c.shorten(e.Key, nameWidth),
			c.shorten(e.Type, textWidth), standing(e), e.At, e.Attempts, c.shorten(e.Cause, textWidth),
		})
	}
	c.printRows(rows)
}

// The widest cells of the table of events, in characters. One wide cell pads every row.
// Names get more room, because operators pass them to other commands.
const (
	nameWidth = 255
	textWidth = 80
)

// shorten cuts a text to width characters. It removes secrets first, since a part of one
// would not be recognized.
func (c *command) shorten(text string, width int) string {
	if utf8.RuneCountInString(text) <= width {
		return text
	}
	return fmt.Sprintf("%.*s…", width-1, c.secrets.Scrub(text))
}

func standing(e operate.Event) string {
	return strings.TrimSuffix(string(e.State)+":"+string(e.Held)+e.CauseClass, ":")
}

func (c *command) printDetails(events []listedEvent) {
	for i, e := range events {
		if i > 0 {
			fmt.Fprintln(c.stdout)
		}
		rows := [][]any{
			{"event", e.Identity},
			{"row", e.Row},
			{"generation", e.Generation},
			{"topic", e.Topic},
			{"key", e.Key},
			{"type", e.Type},
			{"state", standing(e.Event)},
			{"since", e.At},
			{"created", e.Created},
			{"due", e.Due},
			{"attempts", e.Attempts},
			{"cause", e.Cause},
		}
		if e.Content != nil {
			rows = append(rows, []any{"content type", e.ContentType}, []any{"headers", string(e.Headers)})
		}
		c.printRows(append(rows, []any{"payload", e.payloadText()}))
	}
}

func (e listedEvent) payloadText() string {
	switch {
	case e.Omitted:
		return "(erased, or not kept)"
	case e.Content == nil:
		return fmt.Sprintf("(%d bytes; --payload prints it)", e.Bytes)
	case e.Payload == nil:
		return "(none: a tombstone)"
	case !utf8.Valid(e.Payload):
		return "(base64) " + base64.StdEncoding.EncodeToString(e.Payload)
	case len(e.Payload) == 0 || oneLine(string(e.Payload)) != string(e.Payload):
		return fmt.Sprintf("(quoted) %q", e.Payload)
	}
	return string(e.Payload)
}

// printRows prints a table without anything that a terminal would obey.
func (c *command) printRows(rows [][]any) {
	table := tabwriter.NewWriter(c.stdout, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, value := range row {
			if t, ok := value.(time.Time); !ok {
				cells[i] = c.secrets.Scrub(oneLine(fmt.Sprint(value)))
			} else if !t.IsZero() {
				cells[i] = t.Format(time.RFC3339)
			}
			if cells[i] == "" {
				cells[i] = "-"
			}
		}
		fmt.Fprintln(table, strings.Join(cells, "\t"))
	}
	table.Flush() //nolint:errcheck // as for all that is printed
}
