package cli

// A consumer's database often has the application's outbox too. An operator in the consumer's
// container means the consumer's events, but the same file may serve a script that watches that
// outbox. So only a flag or a variable selects the consumer. Without them, a note names it.

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/advice"
	"github.com/postrider/postrider/internal/escape"
	"github.com/postrider/postrider/relay"
)

// eventCommands inspect or change the events of either an outbox or a consumer.
const eventCommands = "status doctor tail events why audit retry skip cancel dead pause resume retire acknowledge replay rewind rebuild prune operations"

// defaultConsumer applies POSTRIDER_CONSUMER to such a command, unless a flag selects its tables.
func (l *configLoader) defaultConsumer(cmd *cobra.Command) {
	name, _, _ := strings.Cut(strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" "), " ")
	if !slices.Contains(strings.Fields(eventCommands), name) || cmd.Flags().Changed("consumer") || l.flags.consumer+l.flags.table+l.flags.prefix != "" {
		return
	}
	l.flags.consumer = config.ConsumerIn(l.env)
	l.namesConsumers = l.flags.consumer == ""
	if l.flags.consumer != "" {
		l.notes.add(config.Note{Text: fmt.Sprintf("POSTRIDER_CONSUMER selects the events of consumer %q", l.flags.consumer)})
	}
}

// noteConsumers names the consumers of a configuration that has nothing for a relay.
func (l *configLoader) noteConsumers(cfg *config.Config) {
	if !l.namesConsumers || len(cfg.Consumers) == 0 || len(cfg.Brokers)+len(cfg.Routes) > 0 {
		return
	}
	var flags []string
	for _, one := range cfg.Consumers {
		flags = append(flags, "--consumer "+escape.Shell(one.Name))
	}
	l.notes.add(config.Note{Text: "this is about the application's outbox; for a consumer's events, add " + strings.Join(flags, " or ")})
}

// consumers returns a configuration for each consumer of the file that a command covers besides the
// outboxes. Each has one consumer and one database. Flags that select tables leave none.
func (l *configLoader) consumers(cfg *config.Config) (all []*config.Config) {
	if l.flags.consumer+l.flags.table+l.flags.prefix != "" || len(cfg.Databases) == 0 {
		return nil
	}
	only, _, _ := strings.Cut(l.flags.only, "/")
	for _, one := range cfg.Consumers {
		if only != "" && one.Database != "" && one.Database != only {
			continue
		}
		narrow, err := cfg.OfConsumer(one, only)
		if err != nil {
			fmt.Fprintf(l.term.stderr, "warning: consumer %q is left out: %v\n", one.Name, err)
			continue
		}
		all = append(all, narrow)
	}
	return all
}

// forConsumer returns an error about a consumer of [configLoader.consumers], whose hint selects it.
func forConsumer(cfg *config.Config, err error) error {
	if err == nil {
		return nil
	}
	name := cfg.Consumers[0].Name
	return relay.Hint(fmt.Errorf("consumer %q: %w", name, err), advice.Scope{Consumer: name}.Hint(relay.HintOf(err)))
}

// consumerLabel names the tables of such a consumer in a command's output.
func consumerLabel(cfg *config.Config) string { return "consume:" + cfg.Consumers[0].Name }
