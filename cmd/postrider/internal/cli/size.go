package cli

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/size"
	"github.com/postrider/postrider/relay"
)

func (c *command) size() *cobra.Command {
	l := size.Load{Row: 1000, Interval: 500 * time.Millisecond, Publish: 50 * time.Millisecond, Retention: time.Hour, Outage: time.Hour}
	var asJSON bool
	cmd := &cobra.Command{
		Use:  "size",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			e, err := l.Estimate()
			if err != nil {
				return wrongWithHint("for example: postrider size --rate 200 --row 1kB --batch 500 --publish 50ms", "%w", err)
			}
			if asJSON {
				err = c.printJSON(e)
			} else {
				err = size.Print(c.stdout, l, e)
			}
			if err != nil || e.Continuous.KeepsUp() {
				return err
			}
			return relay.Hint(errors.New("no capacity to spare: a backlog would never end"),
				`take larger batches or run more relays; "postrider bench drain" measures what your servers do`)
		},
	}
	flags := cmd.Flags()
	flags.Float64Var(&l.Rate, "rate", 200, "events written per second")
	flags.Var((*config.Size)(&l.Row), "row", "size of one event in the table, including its index entries")
	flags.IntVar(&l.Batch, "batch", 500, "events per batch")
	flags.Var((*config.Duration)(&l.Interval), "interval", "time between two polls")
	flags.Var((*config.Duration)(&l.Publish), "publish", "time to fetch a batch, publish it and record the outcome")
	flags.Var((*config.Duration)(&l.Retention), "retention", "how long delivered events are kept")
	flags.Var((*config.Duration)(&l.Outage), "outage", "longest outage to plan for")
	flags.BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
