package cli

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/demo"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/operate/dbapi"
)

// demoRelay is the hidden subcommand of the demo's relay processes.
const demoRelay = "demo-relay"

// demoCommand runs the demonstration on a temporary SQLite database.
type demoCommand struct {
	term *terminal

	events int
	noUI   bool
	wait   config.Duration
}

func newDemoCommand(a *app) *cobra.Command {
	c := &demoCommand{term: a.term, wait: config.Duration(30 * time.Second)}
	cmd := &cobra.Command{Use: "demo", Args: cobra.NoArgs, RunE: c.run}
	cmd.Flags().IntVar(&c.events, "events", 2000, "number of events to write, including those that are rolled back")
	cmd.Flags().BoolVar(&c.noUI, "no-ui", false, "do not serve the web page")
	cmd.Flags().Var(&c.wait, "ui-wait", "how long to wait for you to open the web page; also serves the page without a terminal")
	return cmd
}

func (c *demoCommand) run(cmd *cobra.Command, _ []string) error {
	if c.events < 10 {
		return wrong("--events must be at least 10")
	}
	switch {
	case c.noUI:
		c.wait = 0
	case !cmd.Flags().Changed("ui-wait") && (!attended(c.term.stdin) || !attended(c.term.stdout)):
		c.wait = 0
		fmt.Fprintln(c.term.stdout, "not on a terminal, so without the web page: --ui-wait 1m has it")
	}
	account, err := demo.Run(cmd.Context(), demo.Config{
		Events: c.events, Out: c.term.stdout, Relay: relayProcess, Migrate: migrateFile, Page: time.Duration(c.wait),
	})
	if err != nil {
		return err
	}
	fmt.Fprintln(c.term.stdout, account)
	if !account.Fine() {
		return silent(exitFailed)
	}
	return nil
}

// demoRelayCommand is one relay process of the demo.
type demoRelayCommand struct {
	term *terminal
}

func newDemoRelayCommand(a *app) *cobra.Command {
	c := &demoRelayCommand{term: a.term}
	return &cobra.Command{Use: demoRelay + " FILE URL STALL", Hidden: true, Args: cobra.ExactArgs(3), RunE: c.run}
}

func (c *demoRelayCommand) run(cmd *cobra.Command, args []string) error {
	stall, err := strconv.Atoi(args[2])
	if err != nil {
		return mistake{err}
	}
	return demo.Serve(cmd.Context(), c.term.stdout, args[0], args[1], stall)
}

// relayProcess runs this program again as a relay of the demo.
func relayProcess(ctx context.Context, file, url string, stall int) *exec.Cmd {
	self, err := os.Executable()
	if err != nil {
		self = os.Args[0]
	}
	return exec.CommandContext(ctx, self, demoRelay, file, url, strconv.Itoa(stall))
}

func migrateFile(ctx context.Context, file string) error {
	db, err := plugins.DatabaseOfDialect("sqlite").Open(config.Database{}, plugins.OpenOptions{URL: "sqlite:" + file, Create: true})
	if err != nil {
		return err
	}
	defer db.Close() //nolint:errcheck // migrated by then
	_, err = db.Migrator(dbapi.MigrateOptions{}).Up(ctx)
	return err
}
