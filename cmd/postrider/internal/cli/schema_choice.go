package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/conn/schemachoice"
)

// addApplicationFlags declares the flags with which a library describes its application.
func addApplicationFlags(cmd *cobra.Command, app *schemachoice.Application) {
	cmd.Flags().StringArrayVar(&app.Writers, "writer-schema", nil, "with --until-stdin-closes: a PostgreSQL `schema` to which the parent writes events (repeatable)")
	cmd.Flags().StringVar(&app.Home, "current-schema", "", "with --until-stdin-closes: the current `schema` of the parent's PostgreSQL connections")
}

// warnOfSchemaChoice prints what a relay would say about a schema that nobody has named.
func warnOfSchemaChoice(ctx context.Context, term *terminal, conn connector, db *connection) {
	if db.plugin.Require(config.SchemaPatterns) != nil || db.cfg.SchemaSource() == schemachoice.Named {
		return
	}
	store, err := plugins.NewStore(db.cfg, plugins.StoreOptions{Remember: conn.remember})
	if err != nil {
		return
	}
	defer store.Close()          //nolint:errcheck // it only read
	server, _ := store.Open(ctx) // the role that migrates need not be able to relay
	for _, f := range server.Findings {
		if schemachoice.IsWarning(f) {
			fmt.Fprintf(term.stderr, "warning: database %q: %s\nhint: %s\n", db.cfg.Name, f.Problem, f.Hint)
		}
	}
}
