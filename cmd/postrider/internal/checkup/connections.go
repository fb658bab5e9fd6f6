package checkup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/connect"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/text/escape"
	"github.com/postrider/postrider/relay"
)

// readDemand asks a database for its server's limit and for its live relays.
func readDemand(ctx context.Context, cfg *config.Config, d config.Database, db *connect.Connection, store relay.Store) (doctor.Demand, error) {
	reader, ok := db.Conn.(doctor.CapacityReader)
	if !ok {
		return doctor.Demand{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, doctor.CheckTime)
	defer cancel()
	capacity, err := reader.Capacity(ctx)
	if err != nil || capacity.Server == "" {
		return doctor.Demand{}, err
	}
	if doctor.WhyPollingOnly(ctx, store) != nil {
		d.Doorbell = "off" // so its connection does not count
	}
	resolves := slices.ContainsFunc(cfg.Targets(), func(t config.Target) bool { return t.Resolve != "" && t.Route.Serves(d.Name) })
	demand := doctor.Demand{Capacity: capacity, PerRelay: plugins.PeakConnections(d, resolves), Pooled: d.DirectURL != "" || d.DirectURLFile != ""}
	backend := db.Backend()
	if d.Hub != "" {
		backend = backend.InSchema(d.Hub)
	}
	leases, _ := backend.Monitor().Leases(ctx) // the check "setup" reports tables that cannot be read
	for _, l := range leases {
		if l.Silent <= time.Duration(cfg.Relay.Lease) {
			demand.Relays++
		}
	}
	return demand, nil
}

// noteDemand keeps what [AddCrowding] needs, or says why that check cannot be made.
func (c *Database) noteDemand(demand doctor.Demand, err error) {
	if c.demand = demand; err != nil {
		c.Findings = append(c.Findings, doctor.Finding{
			Check: doctor.ConnectionsCheck, Severity: doctor.Unknown, Problem: "not checked: " + escape.OneLine(err.Error()),
			Hint: cmp.Or(relay.HintOf(err), "try again, or as an administrator of the database"),
		})
	} else if demand.Server != "" {
		c.Checked = append(c.Checked, doctor.ConnectionsCheck)
	}
}

// AddCrowding adds up the connections of the databases on each server.
func AddCrowding(checkups []Database) {
	demands := make([]doctor.Demand, len(checkups))
	for i, c := range checkups {
		demands[i] = c.demand
	}
	for i, f := range doctor.Crowding(demands) {
		c := &checkups[i]
		c.Findings = append(c.Findings, f)
		slices.SortStableFunc(c.Findings, func(a, b doctor.Finding) int { return cmp.Compare(a.Severity, b.Severity) })
		if c.Actions() > 0 {
			c.State = "findings"
		}
	}
}
