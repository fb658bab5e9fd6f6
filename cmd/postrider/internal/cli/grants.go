package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
)

// grantsCommand prints the SQL that gives each role its privileges.
type grantsCommand struct {
	term   *terminal
	loader *configLoader

	roles plugins.Roles
	tail  bool
}

func newGrantsCommand(a *app) *cobra.Command {
	c := &grantsCommand{term: a.term, loader: a.loader}
	cmd := &cobra.Command{Use: "grants", Args: cobra.NoArgs, RunE: c.run}
	cmd.Flags().StringVar(&c.roles.Writer, "writer", "", "role of the applications that write events")
	cmd.Flags().StringVar(&c.roles.Handler, "handler", "", "role of the applications that apply events with the inbox (default: --writer, if there is a consumer)")
	cmd.Flags().StringVar(&c.roles.Relay, "relay", "", "role of the relays")
	cmd.Flags().StringVar(&c.roles.Monitor, "monitor", "", "role of the monitoring system")
	cmd.Flags().BoolVar(&c.tail, "tail", false, "also grant what relays need to read the database's log; implied by read: tail")
	return cmd
}

func (c *grantsCommand) run(cmd *cobra.Command, _ []string) error {
	if c.roles == (plugins.Roles{}) {
		return wrongWithHint("for example: postrider grants --writer app --relay postrider --monitor grafana", "no role is named")
	}
	databases, err := c.namedDatabases(cmd.Context())
	if err != nil {
		return err
	}
	for _, d := range databases {
		if len(databases) > 1 && d.plugin.Tables != "collections" { // mongosh has no such comments
			fmt.Fprintf(c.term.stdout, "-- database %s\n", oneLine(d.Name))
		}
		statements, err := grantsOf(d, c.roles, c.tail)
		if err != nil {
			return err
		}
		for _, statement := range statements {
			fmt.Fprintln(c.term.stdout, statement+";")
		}
	}
	return nil
}

// grantsOf are the statements for one database. Writers have their rights on an
// existing table already.
func grantsOf(d namedDatabase, roles plugins.Roles, askedForTail bool) ([]string, error) {
	if d.plugin.Grants == nil {
		return nil, mistake{d.plugin.Unsupported(plugins.GrantsCommand)}
	}
	if d.Columns != nil || d.IsHub() {
		roles.Writer = ""
	}
	if d.IsConsumer() { // only "consume" writes to these tables
		roles.Writer, roles.Handler = "", cmp.Or(roles.Handler, roles.Writer)
	}
	tail, err := wantsTail(d.plugin, d.Database, askedForTail)
	if err != nil {
		return nil, err
	}
	statements, err := d.plugin.Grants(d.Database, roles, tail)
	if err != nil {
		return nil, mistake{err}
	}
	return statements, nil
}

// namedDatabase is a database with its kind.
type namedDatabase struct {
	config.Database
	plugin plugins.Database
}

// namedDatabases are the databases of the configuration that have roles, or what the
// flags say of names where none is configured: for PostgreSQL.
func (c *grantsCommand) namedDatabases(ctx context.Context) ([]namedDatabase, error) {
	if !(config.Database{Schema: c.loader.flags.schema}).IsPattern() {
		c.loader.ambient = config.AmbientNever
	}
	cfg, err := c.loader.load()
	if err != nil {
		return nil, err
	}
	if len(cfg.Databases) == 0 {
		d := config.Database{Schema: c.loader.flags.schema, Table: c.loader.flags.table, Prefix: c.loader.flags.prefix}
		if c.loader.flags.consumer != "" {
			d.Prefix = cfg.Consumers[0].Prefix()
		}
		if d.IsPattern() {
			return nil, wrongWithHint("name it with --database URL", "the schemas of a pattern are listed by the database: %w", errNoDatabase)
		}
		plugin := plugins.DatabaseOfDialect("postgres")
		if err := plugin.CheckNames(plugins.NamesOf(d)); err != nil {
			return nil, mistake{err}
		}
		return []namedDatabase{{d, plugin}}, nil
	}
	databases, _, err := c.loader.eachSchema(ctx)
	if err != nil {
		return nil, err
	}
	for _, one := range c.loader.consumers(cfg) {
		d := one.Databases[0]
		d.Name = consumerLabel(one)
		databases = append(databases, d)
	}
	var named []namedDatabase
	for _, d := range databases {
		text, err := d.Connect()
		if err != nil {
			return nil, mistake{err}
		}
		plugin, err := plugins.DatabaseOf(text)
		if err != nil {
			return nil, mistake{err}
		}
		named = append(named, namedDatabase{d, plugin})
	}
	withRoles := slices.DeleteFunc(slices.Clone(named), func(d namedDatabase) bool { return d.plugin.Grants == nil })
	if len(withRoles) == 0 {
		return named[:1], nil // grantsOf says why it has none
	}
	return withRoles, nil
}
