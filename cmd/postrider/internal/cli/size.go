package cli

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/size"
	"github.com/postrider/postrider/relay"
)

// sizeCommand estimates the capacity and the disk space that a load needs.
type sizeCommand struct {
	term *terminal

	workload size.Load
	asJSON   bool
}

func newSizeCommand(a *app) *cobra.Command {
	c := &sizeCommand{term: a.term, workload: size.Load{
		Row: 1000, Interval: 500 * time.Millisecond, Publish: 50 * time.Millisecond, Retention: time.Hour, Outage: time.Hour,
		Fetch: time.Millisecond,
	}}
	cmd := &cobra.Command{Use: "size", Args: cobra.NoArgs, RunE: c.run}
	flags := cmd.Flags()
	flags.Float64Var(&c.workload.Rate, "rate", 200, "events written per second")
	flags.Var((*config.Size)(&c.workload.Row), "row", "size of one event in the table, including its index entries")
	flags.IntVar(&c.workload.Batch, "batch", 500, "events per batch")
	flags.Var((*config.Duration)(&c.workload.Interval), "interval", "time between two polls")
	flags.Var((*config.Duration)(&c.workload.Publish), "publish", "time to fetch a batch, publish it and record the outcome")
	flags.Var((*config.Duration)(&c.workload.Retention), "retention", "how long delivered events are kept")
	flags.Var((*config.Duration)(&c.workload.Outage), "outage", "longest outage to plan for")
	flags.IntVar(&c.workload.Relays, "relays", 1, "number of relays that share the lanes, without standbys, for the time between fetches")
	flags.StringVar(&c.workload.Read, "read", relay.ReadPoll, "how the relays find new events: poll; tail, with which only one of them reads; or stream, as by default on MongoDB")
	flags.Var((*config.Duration)(&c.workload.Fetch), "fetch", "time that the database needs for a fetch that finds few events")
	jsonFlag(cmd, &c.asJSON)
	return cmd
}

func (c *sizeCommand) run(*cobra.Command, []string) error {
	e, err := c.workload.Estimate()
	if err != nil {
		return wrongWithHint("for example: postrider size --rate 200 --row 1kB --batch 500 --publish 50ms", "%w", err)
	}
	if c.asJSON {
		err = c.term.printJSON(e)
	} else {
		err = size.Print(c.term.stdout, c.workload, e)
	}
	if err != nil || e.Continuous.KeepsUp() {
		return err
	}
	return relay.Hint(errors.New("no capacity to spare: a backlog would never end"),
		`take larger batches or run more relays; "postrider bench drain" measures what your servers do`)
}
