package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/failurepolicy"
)

// configCommand checks and prints the configuration.
type configCommand struct {
	term      *terminal
	loader    *configLoader
	assembler assembler
}

func newConfigCommand(a *app) *cobra.Command {
	c := &configCommand{term: a.term, loader: a.loader, assembler: a.assembler}
	cmd := &cobra.Command{Use: "config"}
	cmd.AddCommand(&cobra.Command{
		Use:  "check",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			cfg, err := c.loader.load()
			if err != nil {
				return err
			}
			for _, one := range cfg.Consumers {
				if err := c.checkConsumer(one); err != nil {
					return fmt.Errorf("consumer %q: %w", one.Name, err)
				}
				fmt.Fprintf(c.term.stdout, "fine: consumer %q\n", one.Name)
				c.printConsumerPolicies(one)
			}
			if len(cfg.Consumers) > 0 && len(cfg.Brokers)+len(cfg.Routes) == 0 {
				return nil
			}
			if err := c.checkRelay(cfg); err != nil {
				return err
			}
			fmt.Fprintf(c.term.stdout, "fine: %d databases, %d brokers, %d routes\n",
				len(cfg.Databases), len(cfg.Brokers), len(cfg.Routes))
			c.printRoutePolicies(cfg.Routes)
			return nil
		},
	}, &cobra.Command{
		Use:  "print",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			c.loader.ambient = config.AmbientIfValid
			cfg, err := c.loader.load()
			if err != nil {
				return err
			}
			text, err := cfg.Redacted().YAML()
			if err != nil {
				return err
			}
			_, err = c.term.stdout.Write([]byte(c.term.secrets.ScrubValues(string(text))))
			return err
		},
	}, &cobra.Command{
		Use:  "schema",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			_, err := c.term.stdout.Write(config.Schema())
			return err
		},
	})
	return cmd
}

// checkRelay makes the stores and brokers, without connecting.
func (c *configCommand) checkRelay(cfg *config.Config) error {
	r, err := c.assembler.assemble(cfg, c.term.logger(cfg.Log))
	if err == nil {
		r.close()
	}
	return err
}

// checkConsumer makes the source and the relay of a consumer, as far as they are configured.
func (c *configCommand) checkConsumer(one config.Consumer) error {
	if one.From.IsSet() {
		source, err := plugins.NewSource(one)
		if err != nil {
			return mistake{fmt.Errorf("from: %w", err)}
		}
		closeSource(source)
	}
	loader, term := *c.loader, *c.term // the selection must not outlast this check
	loader.flags.consumer, loader.term = one.Name, &term
	cfg, err := loader.load()
	if err != nil || !one.HasDestinations() {
		return err
	}
	return c.checkRelay(cfg)
}

func (c *configCommand) printConsumerPolicies(one config.Consumer) {
	for _, h := range one.Handlers() {
		if !h.Drop {
			c.printPolicy(fmt.Sprintf("consumer %q", one.Name), h.Name, h.Policy())
		}
	}
}

func (c *configCommand) printRoutePolicies(routes []config.Route) {
	for _, r := range routes {
		topic := fmt.Sprintf("topic %q", r.Topic)
		if len(r.Branches) == 0 && !r.Drop {
			c.printPolicy(topic, "", r.Policy())
		}
		for _, b := range r.Branches {
			if !b.Drop {
				c.printPolicy(topic, b.Name, b.Policy())
			}
		}
	}
}

func (c *configCommand) printPolicy(subject, branch string, policy failurepolicy.Policy) {
	if branch != "" {
		subject += fmt.Sprintf(", branch %q", branch)
	}
	fmt.Fprintf(c.term.stdout, "  %s: a failing event is %v\n", subject, policy)
}
