package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/migrate"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

func (c *command) migrate() *cobra.Command {
	cmd := &cobra.Command{Use: "migrate"}
	cmd.PersistentFlags().Bool("tail", false, "include the publication that relays need to read PostgreSQL's log; implied by read: tail")
	cmd.AddCommand(
		&cobra.Command{
			Use:  "up",
			Args: cobra.NoArgs,
			RunE: c.eachMigrator(true, func(cmd *cobra.Command, m *migrate.Migrator, name string) error {
				ran, err := m.Up(cmd.Context())
				if err == nil {
					c.report(name, "ran", ran, "nothing to do")
					c.warnOfExposure(cmd.Context(), m, name)
				}
				return err
			}),
		},
		&cobra.Command{
			Use:  "down",
			Args: cobra.NoArgs,
			RunE: c.eachMigrator(false, func(cmd *cobra.Command, m *migrate.Migrator, name string) error {
				ran, err := m.Down(cmd.Context())
				if err == nil {
					c.report(name, "undone", ran, "there are no tables")
				}
				return err
			}),
		},
		&cobra.Command{
			Use:  "status",
			Args: cobra.NoArgs,
			RunE: c.eachMigrator(false, c.migrateStatus),
		},
		c.migratePrint(),
	)
	return cmd
}

// eachMigrator makes a subcommand of what is done for each database. It does all
// of them and then returns the first error, so that one database that is down
// does not keep the others from being migrated.
func (c *command) eachMigrator(create bool, do func(*cobra.Command, *migrate.Migrator, string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		databases, _, err := c.eachSchema(cmd.Context())
		if err != nil {
			return err
		}
		if cmd.Name() == "down" {
			slices.Reverse(databases) // a hub goes last
		}
		return c.eachDatabase(databases, func(d config.Database) error {
			db, err := c.open(cmd.Context(), d, create)
			if err != nil {
				return err
			}
			defer db.Close() //nolint:errcheck // the work is done or has failed
			options := outbox.MigrationOptions{Doorbell: outbox.Doorbell(d.Doorbell)}
			tail, _ := cmd.Flags().GetBool("tail")
			publication, err := publicationOf(d, db.dialect, tail)
			if err != nil {
				return explain(d, err)
			}
			m := migrate.New(db.DB, db.dialect, db.names, options).WithHub(d.Hub).WithPublication(publication)
			if err := do(cmd, m, d.Name); err != nil {
				return explain(d, err)
			}
			return nil
		})
	}
}

// warnOfExposure names the roles that can use the tables through default privileges.
func (c *command) warnOfExposure(ctx context.Context, m *migrate.Migrator, database string) {
	findings, err := m.Exposure(ctx)
	if err != nil {
		fmt.Fprintf(c.stderr, "warning: database %q: privileges not checked: %s\n", database, c.secrets.Scrub(oneLine(err.Error())))
	}
	for _, f := range findings {
		fmt.Fprintf(c.stderr, "warning: database %q: %s\nhint: %s\n", database, oneLine(f.Problem), oneLine(f.Hint))
	}
}

func (c *command) report(database, verb string, ran []string, nothing string) {
	if len(ran) == 0 {
		fmt.Fprintf(c.stdout, "database %q: %s\n", database, nothing)
	}
	for _, name := range ran {
		fmt.Fprintf(c.stdout, "database %q: %s %s\n", database, verb, name)
	}
}

func (c *command) migrateStatus(cmd *cobra.Command, m *migrate.Migrator, name string) error {
	states, err := m.Status(cmd.Context())
	if err != nil {
		return err
	}
	missing := 0
	w := tabwriter.NewWriter(c.stdout, 0, 0, 2, ' ', 0)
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

func (c *command) migratePrint() *cobra.Command {
	var format, dialect, hub string
	cmd := &cobra.Command{
		Use:  "print",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var d config.Database
			if c.flags.database == "" && dialect != "" {
				d = config.Database{Schema: c.flags.schema, Table: c.flags.table, Prefix: c.flags.prefix}
			} else {
				one, _, err := c.oneDatabase()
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
				plugin, err := plugins.DatabaseOf(text)
				if err != nil {
					return mistake{err}
				}
				dialect = string(plugin.Dialect)
			}
			if err := c.refusePatterns([]config.Database{d}); err != nil {
				return err
			}
			if hub != "" {
				return c.printAttachment(d, outbox.Dialect(dialect), hub)
			}
			tail, _ := cmd.Flags().GetBool("tail")
			publication, err := publicationOf(d, outbox.Dialect(dialect), tail)
			if err != nil {
				return err
			}
			options := outbox.MigrationOptions{Doorbell: outbox.Doorbell(d.Doorbell)}
			if err := outbox.Print(c.stdout, outbox.Format(format), outbox.Dialect(dialect), plugins.NamesOf(d), options); err != nil {
				return mistake{err}
			}
			if publication != nil {
				return publication.Print(c.stdout, outbox.Format(format))
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&format, "format", "goose", "output format: goose, flyway, atlas or sql")
	cmd.Flags().StringVar(&hub, "attach", "", "print only the SQL that attaches the schema to this `hub` (coordination schema)")
	cmd.Flags().StringVar(&dialect, "dialect", "", "SQL dialect, if no database is given: postgres, mysql or sqlite")
	return cmd
}
