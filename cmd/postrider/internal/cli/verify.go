package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/cmd/postrider/internal/verify"
	"github.com/postrider/postrider/relay"
)

// verifyRelay is the hidden subcommand of verify's relay processes.
const verifyRelay = "verify-relay"

// verifySetup is all that such a process knows: nothing of the live tables and routes.
type verifySetup struct {
	Database config.Database
	Broker   config.Broker
	Relay    config.Relay
}

func (c *command) verify() *cobra.Command {
	var t verify.Test
	var asJSON bool
	timeout := config.Duration(5 * time.Minute)
	cmd := &cobra.Command{
		Use:  "verify",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if t.Kills < 1 || t.Events/verify.MinShare <= t.Kills || t.Events > 10_000_000 {
				return wrongWithHint("for example: postrider verify --events 5000 --kills 3",
					"--kills must be at least 1, --events between %d x (kills + 1) and 10000000", verify.MinShare)
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM) // to clean up
			defer stop()
			ctx, cancel := context.WithTimeout(ctx, time.Duration(timeout))
			defer cancel()
			account, err := c.crashTest(ctx, t)
			switch {
			case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
				return relay.Hint(fmt.Errorf("not done within %s: %w", timeout, err), "if no line above says what stopped the relay, raise --timeout")
			case err != nil:
				return err
			case asJSON:
				err = c.printJSON(account)
			default:
				fmt.Fprintln(c.stdout, account)
			}
			if err == nil && !account.Fine() {
				return silent(exitFailed)
			}
			return err
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&t.Events, "events", 5000, "number of events to commit")
	flags.IntVar(&t.Kills, "kills", 3, "number of times to kill the relay; each recovery takes up to relay.lease")
	flags.Var(&timeout, "timeout", "give up after this time")
	flags.BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// crashTest makes the test's destination and tables, runs it, and removes them.
func (c *command) crashTest(ctx context.Context, t verify.Test) (account verify.Account, err error) {
	d, cfg, err := c.oneDatabase()
	if err != nil {
		return account, err
	}
	if len(cfg.Brokers) == 0 {
		return account, wrongWithHint("name one with --broker URL", "no broker")
	}
	self, err := os.Executable()
	if err != nil {
		return account, err
	}
	// A name of this run alone: what another run wrote or left would count as invented.
	t.Topic = "postrider_check_" + strings.ToLower(rand.Text()[:6])
	b := cfg.Brokers[max(0, slices.IndexFunc(cfg.Brokers, func(b config.Broker) bool { return b.Name == "default" }))]
	destination, err := plugins.NewScratch(ctx, &b, t.Topic)
	if err != nil {
		return account, err
	}
	defer destination.Remove()
	if destination.Read == nil {
		return account, wrongWithHint(`it can with NATS, Kafka, RabbitMQ, Redis and file:; try other brokers with "postrider doctor --send"`,
			"broker %q: verify cannot make a destination of its own there and read it back", b.Name)
	}
	t.Read = destination.Read
	t.Log = func(format string, args ...any) { fmt.Fprintf(c.stderr, format+"\n", args...) }
	t.Relay = func(ctx context.Context) *exec.Cmd {
		cmd := exec.CommandContext(ctx, self, verifyRelay)
		cmd.Env, cmd.Stderr = c.env, c.stderr
		return cmd
	}
	err = c.withScratchTables(ctx, d, t.Topic, func(d config.Database, db *connection) error {
		t.Log("%s: tables in database %q, a destination at broker %q", t.Topic, d.Name, b.Name)
		t.DB, t.Dialect, t.Names, t.Setup = db.DB, db.dialect, db.names, verifySetup{d, b, cfg.Relay}
		account, err = t.Run(ctx)
		return err
	})
	return account, err
}

// verifyRelay is one relay process of verify.
func (c *command) verifyRelay() *cobra.Command {
	var s verifySetup
	run := func(ctx context.Context, trapped func(relay.Broker) relay.Broker) error {
		c.remember(s.Broker.Connect())
		c.secrets.AddOptions(s.Broker.Options)
		times := plugins.StoreOptions{PublishTimeout: time.Duration(s.Relay.PublishTimeout), Lease: time.Duration(s.Relay.Lease), Remember: c.remember}
		store, err := plugins.NewStore(s.Database, times)
		if err != nil {
			return err
		}
		broker, err := plugins.NewBroker(s.Broker, c.stdout)
		if err != nil {
			return err
		}
		r, err := relay.New(relay.Config{
			Databases: []relay.Database{{Name: s.Database.Name, Store: store, Batch: s.Database.Batch}},
			Brokers:   map[string]relay.Broker{"default": trapped(broker)},
			Routes:    []relay.Route{{}},
			Lease:     times.Lease, PublishTimeout: times.PublishTimeout, Logger: c.logger(config.Log{Level: "warn"}),
		})
		if err != nil {
			return err
		}
		return r.Run(ctx) // nothing is closed: the process is killed
	}
	return &cobra.Command{
		Use: verifyRelay, Hidden: true, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return verify.Serve(cmd.Context(), c.stdin, c.stdout, &s, run)
		},
	}
}
