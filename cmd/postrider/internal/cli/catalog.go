package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/catalog"
	"github.com/postrider/postrider/internal/input"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
)

// catalogCommand describes the events of an outbox, or checks them against an earlier description.
type catalogCommand struct {
	term   *terminal
	loader *configLoader

	format, against string
}

func newCatalogCommand(a *app) *cobra.Command {
	c := &catalogCommand{term: a.term, loader: a.loader}
	cmd := &cobra.Command{Use: "catalog", Args: cobra.NoArgs, RunE: c.run}
	cmd.Flags().StringVar(&c.format, "format", "table", "output format: table, or asyncapi for AsyncAPI 3 in JSON")
	cmd.Flags().StringVar(&c.against, "against", "", "check the events against this `FILE` from --format asyncapi, and exit with 1 on a breaking change")
	return cmd
}

func (c *catalogCommand) run(cmd *cobra.Command, _ []string) error {
	if c.format != "table" && c.format != "asyncapi" {
		return wrongWithHint("use table or asyncapi", "no format is called %s", input.Quote(c.format))
	}
	checking := cmd.Flags().Changed("against")
	if checking && c.format != "table" {
		return wrongWithHint("run the command once to check, and once to write the file", "--against prints no AsyncAPI")
	}
	var earlier catalog.Description
	if checking {
		text, err := input.ReadFile(c.against)
		if err == nil {
			earlier, err = catalog.Parse(text)
		}
		if err != nil {
			return wrongWithHint(`"postrider catalog --format asyncapi" writes the file`, "--against %s: %w", input.Quote(c.against), err)
		}
	}
	seen, err := c.read(cmd.Context())
	if err != nil {
		return err
	}
	for _, note := range seen.Notes {
		fmt.Fprintln(c.term.stderr, "note: "+oneLine(note))
	}
	switch {
	case checking:
		return c.check(seen, earlier)
	case seen.Empty():
		fmt.Fprintln(c.term.stderr, "note: the outbox has no event to describe")
	}
	if c.format == "table" {
		c.printTables(seen.Describe())
		return nil
	}
	text, err := seen.Describe().AsyncAPI()
	if err != nil {
		return err
	}
	_, err = escaping{c.term.stdout}.Write(text)
	return err
}

func (c *catalogCommand) read(ctx context.Context) (seen *catalog.Catalog, _ error) {
	d, _, err := c.loader.oneDatabase()
	if err != nil {
		return nil, err
	}
	err = c.loader.conn.withReader(ctx, d, func(reader operate.Reader) (err error) {
		seen, err = catalog.Read(ctx, reader)
		return err
	})
	return seen, err
}

func (c *catalogCommand) printTables(d catalog.Description) {
	for i, kind := range d.Kinds() {
		if i > 0 {
			fmt.Fprintln(c.term.stdout)
		}
		fmt.Fprintln(c.term.stdout, oneLine(kind.String()+": "+d[kind].Summary()))
		fields, notes := d[kind].Fields()
		rows := [][]any{{"FIELD", "TYPE", "ALWAYS"}}
		for _, f := range fields {
			rows = append(rows, []any{f.Path, f.Type, f.Always})
		}
		if len(fields) > 0 {
			c.term.printRows(rows)
		}
		for _, note := range notes {
			fmt.Fprintln(c.term.stdout, "note: "+oneLine(note))
		}
	}
}

func (c *catalogCommand) check(seen *catalog.Catalog, earlier catalog.Description) error {
	const useTestDatabase = "use the database of the test run, whose tests must commit their events and keep them"
	if seen.Empty() {
		return relay.Hint(errors.New("the outbox has no event to check"), useTestDatabase)
	}
	findings, compared := seen.Check(earlier)
	breaking := 0
	for _, f := range findings {
		if f.Verdict == catalog.Breaking {
			breaking++
		}
		fmt.Fprintln(c.term.stdout, oneLine(fmt.Sprintf("%s: %s: %s", f.Verdict, f.Kind, f.Text)))
	}
	if !seen.Overlaps(earlier) {
		return relay.Hint(errors.New("the outbox has no event of any type in the file"),
			useTestDatabase+"; if every type was replaced, write the file again")
	}
	if breaking > 0 {
		return relay.Hint(errors.New(english.Plural(breaking, "breaking change", "")),
			"restore the fields or raise the events' schema_version; if the change is intended, write the file again")
	}
	fmt.Fprintf(c.term.stdout, "no breaking change in %d of %s\n", compared, english.Plural(len(earlier), "type", ""))
	return nil
}
