package cli

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/internal/destination"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
)

// listCommand lists the events of one state, as a table or in detail.
type listCommand struct {
	term   *terminal
	loader *configLoader

	selected                           *selection
	state, after                       string
	limit                              int
	detail, asJSON, payload, plainKeys bool
}

func newEventsCommand(a *app) *cobra.Command {
	c := &listCommand{term: a.term, loader: a.loader}
	cmd := c.bind(&cobra.Command{Use: "events [ID...]", Args: cobra.ArbitraryArgs})
	cmd.Flags().StringVar(&c.state, "state", "pending", "state to list: pending (includes held), held, blocked, scheduled, delivered (includes dropped) or dead")
	return cmd
}

func newDeadCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "dead"}
	list := &listCommand{term: a.term, loader: a.loader, state: string(operate.Dead)}
	show := &listCommand{term: a.term, loader: a.loader, state: string(operate.Dead), detail: true}
	cmd.AddCommand(
		list.bind(&cobra.Command{Use: "list", Args: cobra.NoArgs}),
		show.bind(&cobra.Command{Use: "show ID", Args: cobra.ExactArgs(1)}),
		newActionCommand(a, operate.RetryDead, "retry [ID...]"),
		newActionCommand(a, operate.Discard, "discard [ID...]"),
	)
	return cmd
}

// listedEvent is an event with what it carries, if that was asked for.
type listedEvent struct {
	operate.Event
	*operate.Content
}

// bind adds the flags to cmd, and makes cmd run the listing.
func (c *listCommand) bind(cmd *cobra.Command) *cobra.Command {
	c.selected = selectionFlags(cmd)
	jsonFlag(cmd, &c.asJSON)
	flags := cmd.Flags()
	flags.IntVar(&c.limit, "limit", 50, "maximum number of events to list")
	flags.StringVar(&c.after, "after", "", "continue at this `cursor`, which the previous page printed")
	// One event needs no pages. The flags are still accepted, for scripts that pass them.
	flags.Lookup("limit").Hidden, flags.Lookup("after").Hidden = c.detail, c.detail
	flags.BoolVar(&c.payload, "payload", false, "also print payloads and headers")
	flags.BoolVar(&c.plainKeys, "plain-keys", false, "print keys in plain text instead of hashed")
	cmd.RunE = c.run
	return cmd
}

func (c *listCommand) run(cmd *cobra.Command, args []string) error {
	if err := c.loader.takeSchemaOff(cmd.Context(), &c.selected.filter.Topic); err != nil {
		return err
	}
	return c.loader.withSession(cmd, func(ctx context.Context, session operatorSession) error {
		filter, err := c.selected.read(ctx, session, args)
		if err != nil {
			return err
		}
		events, next, err := session.Events(ctx, operate.State(c.state), filter, c.after, c.limit)
		if err != nil {
			return err
		}
		if c.detail && len(events) == 0 {
			return relay.Hint(errors.New("no dead letter has this id"), `"postrider why ID" says where the event is`)
		}
		session.plainKeys = session.plainKeys || c.plainKeys
		session.hideKeys(events)
		var refs []operate.Ref
		if c.payload {
			for _, e := range events {
				refs = append(refs, e.Ref)
			}
		}
		contents, err := session.Contents(ctx, refs)
		if err != nil {
			return err
		}
		listed := make([]listedEvent, len(events))
		for i, e := range events {
			listed[i].Event = e
			if content, found := contents[e.Ref]; found {
				listed[i].Content = &content
			}
		}
		switch {
		case c.asJSON:
			return c.term.printJSON(map[string]any{"database": session.database.Name, "events": listed, "next": next})
		case len(events) == 0:
			fmt.Fprintf(c.term.stdout, "no %s events\n", c.state)
		case c.detail || c.payload:
			c.printDetails(listed)
		default:
			printEvents(c.term, events)
		}
		if next != "" {
			fmt.Fprintln(c.term.stderr, "more: --after "+next)
		}
		return nil
	})
}

func printEvents(term *terminal, events []operate.Event) {
	rows := [][]any{{"ROW", "EVENT", "TOPIC", branchColumn, "KEY", "TYPE", "DESTINATION", "STATE", "SINCE", "ATTEMPTS", "CAUSE"}}
	for _, e := range events {
		rows = append(rows, []any{
			term.shorten(e.Row, nameWidth), term.shorten(e.Identity, nameWidth), term.shorten(e.Topic, nameWidth), e.Branch,
			term.shorten(e.Key, nameWidth), term.shorten(e.Type, textWidth), urlLabel(e.Destination), standing(e), e.At, e.Attempts, term.shorten(e.Cause, textWidth),
		})
	}
	term.printRows(withoutEmpty("DESTINATION", withoutEmptyBranches(rows)))
}

// urlLabel shows the name and the host of a destination that is a URL, and is "" for any other.
func urlLabel(d destination.Destination) string {
	if d.Host == "" {
		return ""
	}
	return d.Name + " (" + d.Host + ")"
}

// The widest cells of the table of events, in characters. One wide cell pads every row.
// Names get more room, because operators pass them to other commands.
const (
	nameWidth = 255
	textWidth = 80
)

func standing(e operate.Event) string {
	return strings.TrimSuffix(string(e.State)+":"+string(e.Held)+e.CauseClass, ":")
}

func (c *listCommand) printDetails(events []listedEvent) {
	for i, e := range events {
		if i > 0 {
			fmt.Fprintln(c.term.stdout)
		}
		rows := [][]any{
			{"event", e.Identity},
			{"row", e.Row},
			{"generation", e.Generation},
			{"topic", e.Topic},
		}
		if e.Branch != "" {
			rows = append(rows, []any{"branch", e.Branch})
		}
		if label := urlLabel(e.Destination); label != "" {
			rows = append(rows, []any{"destination", label})
		}
		rows = append(rows, [][]any{
			{"key", e.Key},
			{"type", e.Type},
			{"state", standing(e.Event)},
			{"since", e.At},
			{"created", e.Created},
			{"due", e.Due},
			{"attempts", e.Attempts},
			{"cause", e.Cause},
		}...)
		if e.Content != nil {
			rows = append(rows, []any{"content type", e.ContentType}, []any{"headers", string(e.Headers)})
		}
		c.term.printRows(append(rows, []any{"payload", e.payloadText()}))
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
