package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

func (c *command) config() *cobra.Command {
	cmd := &cobra.Command{Use: "config"}
	cmd.AddCommand(&cobra.Command{
		Use:  "check",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			cfg, err := c.load()
			if err != nil {
				return err
			}
			r, err := c.assemble(cfg, c.logger(cfg.Log))
			if err != nil {
				return err
			}
			r.close()
			fmt.Fprintf(c.stdout, "fine: %d databases, %d brokers, %d routes\n",
				len(cfg.Databases), len(cfg.Brokers), len(cfg.Routes))
			return nil
		},
	}, &cobra.Command{
		Use:  "print",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			c.ambient = config.AmbientIfValid
			cfg, err := c.load()
			if err != nil {
				return err
			}
			text, err := cfg.Redacted().YAML()
			if err != nil {
				return err
			}
			_, err = c.stdout.Write([]byte(c.secrets.ScrubValues(string(text))))
			return err
		},
	}, &cobra.Command{
		Use:  "schema",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			_, err := c.stdout.Write(config.Schema())
			return err
		},
	})
	return cmd
}
