package daemon

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/connect"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/operate/doctor"
)

// copyCheckInterval is how soon a database is checked after a reload or an outage.
const copyCheckInterval = 15 * time.Second

// copyCheck looks once in each database with branches for what would refuse the copies of its
// events. It only logs, because such events wait, and other topics can be delivered.
type copyCheck struct {
	conn    connect.Connector
	running *Assembled
	log     *slog.Logger
	checked map[*databaseAdapter]bool
}

func newCopyCheck(conn connect.Connector, running *Assembled, log *slog.Logger) *copyCheck {
	return &copyCheck{conn: conn, running: running, log: log}
}

func (c *copyCheck) run(ctx context.Context) {
	for {
		c.check(ctx)
		if !xtime.Sleep(ctx, copyCheckInterval) {
			return
		}
	}
}

// check asks the databases that have not answered yet. The relay reports those that are down.
func (c *copyCheck) check(ctx context.Context) {
	current, before := c.running.adapters.Load(), c.checked
	c.checked = map[*databaseAdapter]bool{}
	for _, d := range current.Cfg.Databases {
		adapter := current.Databases[d.Name]
		if c.checked[adapter] = before[adapter]; before[adapter] || !current.Cfg.HasBranches(d) {
			continue
		}
		findings, err := obstaclesToCopies(ctx, c.conn, d)
		for _, f := range findings {
			c.log.Error("branches cannot be served", "database", d.Name, "problem", f.Problem, "hint", f.Hint)
		}
		c.checked[adapter] = err == nil
	}
}

// obstaclesToCopies makes doctor's check for branches, if this kind of database has one.
func obstaclesToCopies(ctx context.Context, c connect.Connector, d config.Database) (doctor.Findings, error) {
	ctx, cancel := context.WithTimeout(ctx, doctor.CheckTime)
	defer cancel()
	db, err := c.Open(ctx, d, false)
	if err != nil {
		return nil, err
	}
	defer db.Close() //nolint:errcheck // it only read
	checks, err := db.Checker().Checks(doctor.Database{Branched: true})
	i := slices.IndexFunc(checks, func(check doctor.Check) bool { return check.Name == doctor.BranchesCheck })
	if err != nil || i < 0 {
		return nil, err
	}
	return checks[i].Run(ctx)
}
