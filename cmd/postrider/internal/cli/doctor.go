package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/doctor"
	"github.com/postrider/postrider/relay"
)

// Of brokers doctor knows what they can say of themselves: relay.Checker,
// relay.DestinationChecker, and Publish. Databases are package doctor's.

// checkup is what doctor found out about one broker. The names of its fields are
// stable.
type checkup struct {
	Name string `json:"name"`
	// State is "fine", "findings", or "unreachable", which includes a refused login.
	State    string         `json:"state"`
	Error    string         `json:"error,omitempty"`
	Hint     string         `json:"hint,omitempty"`
	Findings []advice       `json:"findings"`
	Topics   []topicCheckup `json:"topics"`
}

// topicCheckup is what doctor found out about where the events of a topic go.
type topicCheckup struct {
	Topic string `json:"topic"`
	// State is "fine", "findings", or "unknown": only an event can show it.
	State    string   `json:"state"`
	Findings []advice `json:"findings"`
}

// advice is something that needs action.
type advice struct {
	Problem string `json:"problem"`
	Hint    string `json:"hint,omitempty"`
}

// checkupTime bounds what is asked of one broker.
const checkupTime = time.Minute

func (c *command) doctor() *cobra.Command {
	var topics []string
	var asJSON, send bool
	maxAge := config.Duration(doctor.DefaultMaxAge)
	cmd := &cobra.Command{
		Use:  "doctor",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.ambient = config.AmbientWithoutBroker
			cfg, err := c.load()
			if err != nil {
				return err
			}
			var databases []config.Database
			if len(cfg.Databases) > 0 {
				c.manySchemas = len(topics) == 0 // where a topic goes depends on the schema
				if databases, cfg, err = c.databases(); err != nil {
					return err
				}
			} else if len(cfg.Brokers) == 0 {
				return wrongWithHint("name them with --database URL and --broker URL, or in postrider.yaml", "no database and no broker is configured")
			}
			if send && len(topics) == 0 {
				return wrongWithHint("for example: postrider doctor --topic orders --send", "--send goes with --topic")
			}
			for _, topic := range topics {
				if !routed(cfg, topic) {
					return wrong("--topic: no route of the configuration takes %q", topic)
				}
			}
			outboxes := make([]databaseCheckup, len(databases))
			for i, d := range databases {
				outboxes[i] = c.examineDatabase(cmd.Context(), d, time.Duration(maxAge))
			}
			checkups := make([]checkup, len(cfg.Brokers))
			for i, b := range cfg.Brokers {
				if checkups[i], err = c.examine(cmd.Context(), cfg, b, topics, send); err != nil {
					return err
				}
			}
			if asJSON {
				err = c.printJSON(map[string]any{"databases": outboxes, "brokers": checkups})
			} else {
				c.printDatabaseCheckups(outboxes)
				c.printCheckups(checkups)
			}
			return errors.Join(err, verdict(outboxes, checkups))
		},
	}
	cmd.Flags().StringArrayVar(&topics, "topic", nil, "check the destination of this `topic` (repeatable; default: the topics that routes name without *)")
	cmd.Flags().BoolVar(&send, "send", false, "publish one test event to each --topic; its consumers receive the event")
	cmd.Flags().Var(&maxAge, "max-age", "report pending events and open transactions that are older than this")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// examine asks one broker. An error is one of configuration.
func (c *command) examine(ctx context.Context, cfg *config.Config, b config.Broker, topics []string, send bool) (checkup, error) {
	broker, err := plugins.NewBroker(b, c.stdout)
	if err != nil {
		return checkup{}, mistake{fmt.Errorf("broker %q: %w", b.Name, err)}
	}
	defer broker.Close(context.WithoutCancel(ctx)) //nolint:errcheck // everything was answered
	return examineBroker(ctx, cfg, b, broker, topics, send), nil
}

func examineBroker(ctx context.Context, cfg *config.Config, b config.Broker, broker relay.Broker, topics []string, send bool) checkup {
	found := checkup{Name: b.Name, State: "fine", Findings: []advice{}, Topics: []topicCheckup{}}
	ctx, cancel := context.WithTimeout(ctx, checkupTime)
	defer cancel()
	if checker, ok := broker.(relay.Checker); ok {
		findings, err := checker.Check(ctx)
		if err != nil {
			found.State, found.Error, found.Hint = "unreachable", oneLine(err.Error()), relay.HintOf(err)
			return found
		}
		found.Findings = advices(findings)
	}
	for _, a := range addresses(cfg, b.Name, topics) {
		found.Topics = append(found.Topics, a.examine(ctx, broker, send))
	}
	if len(found.Findings) > 0 {
		found.State = "findings"
	}
	return found
}

func advices(findings []relay.Finding) []advice {
	out := make([]advice, len(findings))
	for i, f := range findings {
		out[i] = advice{oneLine(f.Problem), oneLine(f.Hint)}
	}
	return out
}

func (c *command) printCheckups(checkups []checkup) {
	say := func(indent, text string) { fmt.Fprintln(c.stdout, indent+c.secrets.Scrub(text)) }
	advise := func(indent string, all []advice) {
		for _, a := range all {
			say(indent, a.Problem)
			if a.Hint != "" {
				say(indent, "  hint: "+a.Hint)
			}
		}
	}
	for _, b := range checkups {
		switch b.State {
		case "unreachable":
			say("", fmt.Sprintf("broker %q: cannot be used", b.Name))
			advise("  ", []advice{{b.Error, b.Hint}})
		case "fine":
			say("", fmt.Sprintf("broker %q: fine", b.Name))
		default:
			say("", fmt.Sprintf("broker %q:", b.Name))
			advise("  ", b.Findings)
		}
		for _, t := range b.Topics {
			switch t.State {
			case "fine":
				say("  ", fmt.Sprintf("topic %q: takes events", oneLine(t.Topic)))
			case "unknown":
				say("  ", fmt.Sprintf("topic %q: only an event shows whether its destination takes one (--send)", oneLine(t.Topic)))
			default:
				say("  ", fmt.Sprintf("topic %q:", oneLine(t.Topic)))
				advise("    ", t.Findings)
			}
		}
	}
}

// verdict makes the exit code.
func verdict(outboxes []databaseCheckup, checkups []checkup) error {
	var bad []string
	for _, d := range outboxes {
		switch d.State {
		case "unreachable":
			bad = append(bad, fmt.Sprintf("database %q cannot be used", d.Name))
		case "findings":
			bad = append(bad, fmt.Sprintf("database %q: %d findings", d.Name, d.Actions()))
		}
	}
	for _, b := range checkups {
		n := len(b.Findings)
		for _, t := range b.Topics {
			n += len(t.Findings)
		}
		switch {
		case b.State == "unreachable":
			bad = append(bad, fmt.Sprintf("broker %q cannot be used", b.Name))
		case n > 0:
			bad = append(bad, fmt.Sprintf("broker %q: %d findings", b.Name, n))
		}
	}
	if len(bad) == 0 {
		return nil
	}
	return errors.New(strings.Join(bad, "; "))
}
