// Package cli implements the subcommands of postrider.
//
// Each command is a type that owns its flags. Commands share four parts: terminal prints,
// connector opens databases, configLoader reads the configuration, and assembler builds
// relays. No part knows a command. This file wires up the parts, lists the commands and
// turns their errors into exit codes.
package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/avro/schemaregistry"
	"github.com/postrider/postrider/cmd/postrider/internal/cli/buildid"
	"github.com/postrider/postrider/cmd/postrider/internal/cli/help"
	"github.com/postrider/postrider/cmd/postrider/internal/cli/usage"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/input"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// The exit codes of every subcommand.
const (
	exitFine    = 0
	exitFailed  = 1 // the check or the run failed
	exitMistake = 2 // usage or configuration
)

// app is one run of the program. It wires up the shared parts, and each command takes
// the parts that it needs. Nothing is global, so tests can run many apps at once.
type app struct {
	term      *terminal
	conn      connector
	loader    *configLoader
	assembler assembler
	env       []string
	build     buildid.ID
	// started is set once a command's own code runs. Earlier errors are usage errors from cobra.
	started bool
}

func newApp(stdin io.Reader, stdout, stderr io.Writer, env []string, build buildid.ID) *app {
	term := &terminal{stdin: stdin, stdout: stdout, stderr: stderr, secrets: new(config.Scrubber)}
	conn := connector{secrets: term.secrets}
	return &app{
		term: term, conn: conn, env: env, build: build,
		loader:    &configLoader{term: term, conn: conn, env: env},
		assembler: assembler{term: term, conn: conn, version: build.Version, schemas: new(schemaregistry.Pool)},
	}
}

// Main runs the command line of this process and returns the exit code. release and
// commit are the values that the linker has set.
func Main(release, commit string) int {
	info, _ := debug.ReadBuildInfo()
	a := newApp(os.Stdin, os.Stdout, os.Stderr, os.Environ(), buildid.Of(release, commit, info))
	return a.execute(context.Background(), os.Args[1:])
}

// Run runs a command line with its own streams and environment, and returns the exit code.
func Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, env []string) int {
	return newApp(stdin, stdout, stderr, env, buildid.ID{Version: "devel"}).execute(ctx, args)
}

// execute runs a command line and returns the exit code. It prints an error as one line,
// followed by the error's hint if it has one.
func (a *app) execute(ctx context.Context, args []string) int {
	defer a.term.flushLog()
	root := a.root()
	root.SetArgs(args)
	err := usage.CheckCommand(root, args)
	if err == nil {
		err = root.ExecuteContext(ctx)
	}
	if err == nil {
		return exitFine
	}
	if quiet, ok := errors.AsType[silent](err); ok {
		return int(quiet)
	}
	if !a.started && relay.HintOf(err) == "" {
		err = relay.Hint(err, `"postrider help" lists the commands, "postrider COMMAND --help" lists the flags of a command`)
	}
	a.term.secrets.AddArguments(args)
	a.loader.printNotes()
	a.term.printError(err)
	if _, ok := errors.AsType[*config.Problems](err); ok || !a.started {
		return exitMistake
	}
	if _, ok := errors.AsType[mistake](err); ok {
		return exitMistake
	}
	return exitFailed
}

func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:           "postrider",
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.SetIn(a.term.stdin)
	root.SetOut(a.term.stdout)
	root.SetErr(a.term.stderr)
	root.CompletionOptions.HiddenDefaultCmd = true
	flags := root.PersistentFlags()
	flags.StringVar(&a.loader.flags.config, "config", "", "configuration `FILE` (default: $POSTRIDER_CONFIG, ./postrider.yaml or /etc/postrider/postrider.yaml)")
	flags.StringVar(&a.loader.flags.database, "database", "", "database `URL`, or @FILE to read it from a file (also $POSTRIDER_DATABASE)")
	flags.StringVar(&a.loader.flags.broker, "broker", "", "`URL` of the default broker, or @FILE to read it from a file (also $POSTRIDER_BROKER)")
	flags.StringVar(&a.loader.flags.schema, "schema", "", "database schema that contains the tables")
	flags.StringVar(&a.loader.flags.table, "table", "", "name of the outbox table")
	flags.StringVar(&a.loader.flags.prefix, "prefix", "", "prefix of the names of Postrider's tables (default: outbox)")
	flags.StringVar(&a.loader.flags.only, "only", "", "work only on the configured database with this `NAME`; NAME/SCHEMA selects one schema of a pattern")
	flags.StringVar(&a.loader.flags.consumer, "consumer", "", "work on the events of the \"postrider consume\" with this `NAME`")
	for _, build := range subcommands {
		sub := build(a)
		a.mark(sub)
		root.AddCommand(sub)
	}
	usage.Guard(root)
	a.addVersionFlag(root)
	help.Apply(root)
	return root
}

// subcommands lists every command. Their help texts are in internal/cli/help.
var subcommands = []func(*app) *cobra.Command{
	newDemoCommand,
	newDemoRelayCommand,
	newManCommand,
	newMigrateCommand,
	newAdoptCommand,
	newImportCommand,
	newCaptureCommand,
	newGrantsCommand,
	newInitCommand,
	newRelayCommand,
	newConsumeCommand,
	newRewindCommand,
	newRebuildCommand,
	newStatusCommand,
	newHealthCommand,
	newWhyCommand,
	newEventsCommand,
	newTailCommand,
	newRetryCommand,
	newSkipCommand,
	newCancelCommand,
	newDeadCommand,
	newPauseCommand,
	newResumeCommand,
	newRetireCommand,
	newAcknowledgeCommand,
	newReplayCommand,
	newReconcileCommand,
	newPruneCommand,
	newEraseCommand,
	newOperationsCommand,
	newAuditCommand,
	newWriteCommand,
	newInboxCommand,
	newDoctorCommand,
	newCatalogCommand,
	newSizeCommand,
	newVerifyCommand,
	newVerifyRelayCommand,
	newBenchCommand,
	newConfigCommand,
	newVersionCommand,
}

// mark makes a subcommand note that its own code runs, refuse repeated flags, and escape the
// control characters in its JSON.
func (a *app) mark(sub *cobra.Command) {
	refuseRepeats(sub)
	widenDurations(sub)
	if body := sub.RunE; body != nil {
		sub.RunE = func(cmd *cobra.Command, args []string) error {
			a.started = true
			a.loader.unquoteFlags(cmd)
			a.loader.defaultConsumer(cmd)
			if a.loader.flags.consumer != "" && slices.Contains(strings.Fields(producerCommands), sub.Name()) {
				return wrongWithHint(`only "postrider consume" fills and delivers a consumer's tables`, "--consumer does not apply to %s", cmd.CommandPath())
			}
			if asJSON, _ := cmd.Flags().GetBool("json"); asJSON { // false without such a flag
				a.term.stdout = escaping{a.term.stdout}
			}
			return body(cmd, args)
		}
	}
	for _, child := range sub.Commands() {
		a.mark(child)
	}
}

// producerCommands refuse --consumer.
const producerCommands = "relay write init adopt debezium install compare remove"

// filterFlags select events, each by one value.
const filterFlags = "topic branch key type destination cause class whole-cause since until from-row to-row"

// refuseRepeats makes it an error to repeat a flag that says which events are meant.
// Otherwise the last value wins, and "pause --topic a --topic b" lets a go on.
func refuseRepeats(cmd *cobra.Command) {
	for name := range strings.FieldsSeq(filterFlags) {
		if f := cmd.Flags().Lookup(name); f != nil && f.Value.Type() != "stringArray" {
			f.Value = &singleValue{Value: f.Value, kind: f.Value.Type()}
		}
	}
}

// singleValue is the value of a flag that can be set once.
type singleValue struct {
	flag.Value
	kind string
	set  bool
}

func (v *singleValue) Type() string { return v.kind }

func (v *singleValue) Set(text string) error {
	if v.set {
		return errors.New("given twice: run the command once for each value")
	}
	v.set = true
	return v.Value.Set(text)
}

// durationFlags are the flags that the commands declare with DurationVar.
const durationFlags = "duration retention redelivery replay keep"

// widenDurations lets those flags take every form of duration, not only Go's.
func widenDurations(cmd *cobra.Command) {
	for name := range strings.FieldsSeq(durationFlags) {
		if f := cmd.Flags().Lookup(name); f != nil && f.Value.Type() == "duration" {
			f.Value = durationValue{f.Value}
			if f.DefValue == "0s" {
				f.DefValue = "0" // the help omits this default for values of any type
			}
		}
	}
}

type durationValue struct{ flag.Value }

func (durationValue) Type() string { return "duration" }

func (v durationValue) Set(text string) error {
	d, err := input.Duration(text)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}

func jsonFlag(cmd *cobra.Command, asJSON *bool) {
	cmd.Flags().BoolVar(asJSON, "json", false, "print JSON")
}

func newVersionCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:  "version",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			fmt.Fprintln(a.term.stdout, versionLine(a.build))
			return nil
		},
	}
}

// addVersionFlag makes "postrider --version" print what "postrider version" prints. Cobra's own flag
// would need a template for that, which keeps the linker from dropping unused methods.
func (a *app) addVersionFlag(root *cobra.Command) {
	asked, otherwise := root.Flags().Bool("version", false, "print the version and the commit"), root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *asked {
			return newVersionCommand(a).RunE(cmd, args)
		}
		return otherwise(cmd, args)
	}
}

// versionLine has the commit last, so that the other fields keep their positions.
func versionLine(id buildid.ID) string {
	line := fmt.Sprintf("postrider %s, schema %d, %s, %s/%s", id.Version, outbox.SchemaVersion, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if id.Commit != "" {
		line += ", commit " + id.Commit
		if id.Modified {
			line += " (modified)"
		}
	}
	return line
}
