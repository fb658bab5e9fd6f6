package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/migrate"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// migrateCommand applies, undoes and lists the migrations.
type migrateCommand struct {
	term   *terminal
	loader *configLoader
	conn   connector
}

func newMigrateCommand(a *app) *cobra.Command {
	c := &migrateCommand{term: a.term, loader: a.loader, conn: a.conn}
	cmd := &cobra.Command{Use: "migrate"}
	cmd.PersistentFlags().Bool("tail", false, "include the publication that relays need to read PostgreSQL's log; implied by read: tail")
	cmd.AddCommand(
		&cobra.Command{
			Use:  "up",
			Args: cobra.NoArgs,
			RunE: c.eachMigrator(true, func(cmd *cobra.Command, m dbapi.Migrator, name string) error {
				ran, err := m.Up(cmd.Context())
				if err == nil {
					c.report(name, "ran", ran, "nothing to do")
					warnOfExposure(cmd.Context(), c.term, m, name)
				}
				if slices.Contains(ran, "no-triggers") {
					fmt.Fprintf(c.term.stderr, "warning: database %q: inserts are no longer checked\n", name)
				}
				return err
			}),
		},
		&cobra.Command{
			Use:  "down",
			Args: cobra.NoArgs,
			RunE: c.eachMigrator(false, func(cmd *cobra.Command, m dbapi.Migrator, name string) error {
				ran, err := m.Down(cmd.Context())
				if err == nil {
					c.report(name, "undone", ran, "there are no tables or collections")
				}
				return err
			}),
		},
		&cobra.Command{
			Use:  "status",
			Args: cobra.NoArgs,
			RunE: c.eachMigrator(false, c.migrateStatus),
		},
		newMigratePrintCommand(a),
	)
	for _, sub := range cmd.Commands() {
		if sub.Name() == "print" {
			sub.Flags().Bool("drop-events", false, "let goose migrate down while events or dead letters wait, as tests may need")
		}
		switch sub.Name() {
		case "up", "print":
			sub.Flags().Bool("no-triggers", false, "include the removal of the outbox's triggers, which makes inserts cheaper (PostgreSQL)")
			sub.Flags().Bool("triggers", false, "include the step that undoes --no-triggers")
		case "status":
			sub.Flags().Bool("no-triggers", false, "also fail if the outbox has its triggers (PostgreSQL)")
			sub.Flags().Bool("triggers", false, "also fail if the outbox lacks its triggers (PostgreSQL)")
		}
	}
	return cmd
}

// migrateOptions combines the flags with the settings of a database.
func migrateOptions(cmd *cobra.Command, plugin plugins.Database, d config.Database) (o dbapi.MigrateOptions, err error) {
	o.Doorbell, o.Hub = d.Doorbell, d.Hub
	o.DropEvents, _ = cmd.Flags().GetBool("drop-events")
	asked, _ := cmd.Flags().GetBool("tail")
	if o.Tail, err = wantsTail(plugin, d, asked); err != nil {
		return o, err
	}
	remove, _ := cmd.Flags().GetBool("no-triggers")
	restore, _ := cmd.Flags().GetBool("triggers")
	const omit = "omit the flag, or choose the databases with --only"
	switch {
	case !remove && !restore:
	case remove && restore:
		err = wrong("give either --triggers or --no-triggers")
	case plugin.Require(config.Doorbell) != nil:
		err = wrongWithHint(omit, "--no-triggers and --triggers are for PostgreSQL, not for %s", plugin.Name)
	case restore:
		o.Triggers = dbapi.RestoreTriggers
	case d.Hub != "":
		err = wrongWithHint(omit, "--no-triggers does not work with a hub, which learns of new events from a trigger")
	case d.Columns != nil:
		err = wrongWithHint(omit, "--no-triggers does not apply to an adopted table, on which Postrider has no triggers")
	case d.Doorbell == string(outbox.DoorbellOn):
		err = wrongWithHint("set doorbell to auto or off", "--no-triggers removes the trigger that doorbell: on asks for")
	default:
		o.Triggers = dbapi.RemoveTriggers
	}
	return o, err
}

// eachMigrator makes a subcommand of what is done for each database. It does all
// of them and then returns the first error, so that one database that is down
// does not keep the others from being migrated.
func (c *migrateCommand) eachMigrator(create bool, do func(*cobra.Command, dbapi.Migrator, string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		databases, cfg, err := c.loader.eachSchema(cmd.Context())
		if err != nil {
			return err
		}
		consumers := c.loader.consumers(cfg)
		if cmd.Name() == "down" { // a consumer's tables go only by its name
			consumers = nil
			slices.Reverse(databases) // a hub goes last
		}
		migrateOne := func(d config.Database, label string) error {
			db, err := c.conn.open(cmd.Context(), d, create)
			if err != nil {
				return err
			}
			defer db.Close() //nolint:errcheck // the work is done or has failed
			options, err := migrateOptions(cmd, db.plugin, d)
			if err != nil {
				return explain(d, err)
			}
			if err := do(cmd, db.Migrator(options), label); err != nil {
				return explain(d, err)
			}
			if create {
				warnOfSchemaChoice(cmd.Context(), c.term, c.conn, db)
			}
			return nil
		}
		err = eachDatabase(c.term, databases, func(d config.Database) error { return migrateOne(d, d.Name) })
		for _, one := range consumers {
			err = cmp.Or(err, forConsumer(one, migrateOne(one.Databases[0], consumerLabel(one))))
		}
		return err
	}
}

// warnOfExposure names the roles that can use the tables through default privileges.
func warnOfExposure(ctx context.Context, term *terminal, m dbapi.Migrator, database string) {
	findings, err := m.Exposure(ctx)
	if err != nil {
		fmt.Fprintf(term.stderr, "warning: database %q: privileges not checked: %s\n", database, term.secrets.Scrub(oneLine(err.Error())))
	}
	for _, f := range findings {
		fmt.Fprintf(term.stderr, "warning: database %q: %s\nhint: %s\n", database, oneLine(f.Problem), oneLine(f.Hint))
	}
}

func (c *migrateCommand) report(database, verb string, ran []string, nothing string) {
	if len(ran) == 0 {
		fmt.Fprintf(c.term.stdout, "database %q: %s\n", database, nothing)
	}
	for _, name := range ran {
		fmt.Fprintf(c.term.stdout, "database %q: %s %s\n", database, verb, name)
	}
}

func (c *migrateCommand) migrateStatus(cmd *cobra.Command, m dbapi.Migrator, name string) error {
	states, err := m.Status(cmd.Context())
	if err != nil {
		return err
	}
	missing := 0
	w := tabwriter.NewWriter(c.term.stdout, 0, 0, 2, ' ', 0)
	for _, s := range states {
		word := "applied"
		switch {
		case s.Hidden:
			word = "unknown (this user has no privilege on its tables; run the command as their owner)"
		case s.Missing():
			word = "missing"
			missing++
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", name, s.Name, word)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if missing > 0 {
		return silent(exitFailed)
	}
	return nil
}

// migratePrintCommand prints the migrations for another tool to apply.
type migratePrintCommand struct {
	term   *terminal
	loader *configLoader

	format, dialect, hub, dir string
}

func newMigratePrintCommand(a *app) *cobra.Command {
	c := &migratePrintCommand{term: a.term, loader: a.loader}
	cmd := &cobra.Command{Use: "print", Args: cobra.NoArgs, RunE: c.run}
	cmd.Flags().StringVar(&c.format, "format", "goose", "output format: goose, flyway, atlas or sql, or with --dir golang-migrate")
	cmd.Flags().StringVar(&c.dir, "dir", "", "add the missing files to this `folder` of goose or golang-migrate")
	cmd.Flags().StringVar(&c.hub, "attach", "", "print only the SQL that attaches the schema to this `hub` (coordination schema)")
	cmd.Flags().StringVar(&c.dialect, "dialect", "", "SQL dialect, if no database is given: postgres, mysql or sqlite")
	return cmd
}

func (c *migratePrintCommand) run(cmd *cobra.Command, _ []string) error {
	var d config.Database
	plugin := plugins.DatabaseOfDialect(c.dialect)
	if c.loader.flags.database == "" && c.dialect != "" {
		d = config.Database{Schema: c.loader.flags.schema, Table: c.loader.flags.table, Prefix: c.loader.flags.prefix}
	} else {
		one, _, err := c.loader.oneDatabase()
		if errors.Is(err, errNoDatabase) {
			return relay.Hint(err, "name the dialect with --dialect postgres, mysql or sqlite, or a database with --database URL")
		}
		if err != nil {
			return err
		}
		d = one
		text, err := d.Connect()
		if err != nil {
			return err
		}
		if plugin, err = plugins.DatabaseOf(text); err != nil {
			return mistake{err}
		}
	}
	if err := c.loader.refusePatterns([]config.Database{d}); err != nil {
		return err
	}
	if c.hub != "" {
		if cmd.Flags().Changed("no-triggers") || cmd.Flags().Changed("triggers") {
			return wrong("--attach prints only the attachment: omit --no-triggers and --triggers")
		}
		if c.dir != "" {
			return wrong("--attach prints only the attachment: omit --dir")
		}
		return c.printAttachment(plugin, d)
	}
	if plugin.PrintMigrations == nil {
		return mistake{plugin.Unsupported(plugins.PrintCommand)}
	}
	options, err := migrateOptions(cmd, plugin, d)
	if err != nil {
		return err
	}
	if cmd.Flags().Changed("dir") {
		return c.addToFolder(plugin, d, options)
	}
	if outbox.Format(c.format) == migrate.FormatGolangMigrate {
		return wrong("--format golang-migrate: name the folder of your migrations with --dir")
	}
	if err := plugin.PrintMigrations(c.term.stdout, d, outbox.Format(c.format), options); err != nil {
		return mistake{err}
	}
	return nil
}

func (c *migratePrintCommand) addToFolder(plugin plugins.Database, d config.Database, options dbapi.MigrateOptions) error {
	folder, err := migrate.OpenFolder(c.dir, outbox.Format(c.format))
	if err != nil {
		return mistake{fmt.Errorf("--dir: %w", err)}
	}
	var printed strings.Builder
	if err := plugin.PrintMigrations(&printed, d, folder.PrintFormat(), options); err != nil {
		return mistake{err}
	}
	paths, err := folder.Add(printed.String(), plugins.NamesOf(d), time.Now())
	for _, path := range paths {
		fmt.Fprintln(c.term.stdout, path)
	}
	if err == nil && len(paths) == 0 {
		fmt.Fprintln(c.term.stderr, c.dir, "is up to date")
	}
	return err
}

func (c *migratePrintCommand) printAttachment(plugin plugins.Database, d config.Database) error {
	if plugin.Attachment == nil {
		return wrong("--attach is for PostgreSQL alone")
	}
	script, err := plugin.Attachment(d, c.hub)
	if err != nil {
		return mistake{err}
	}
	_, err = fmt.Fprint(c.term.stdout, script)
	return err
}
