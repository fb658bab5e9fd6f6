package sqlops

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/heartbeat"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay/driver"
)

// monitor implements [operate.Monitor].
type monitor struct{ Database }

// selectRelays reads every lease row: a handful.
func (m monitor) selectRelays() string {
	return `
SELECT instance, host, version, claim, -` + m.until("started_at") + `, beat, epoch, protocol, coalesce(report, ''),
	` + m.sql().Micros.Of("started_at") + `, ` + m.sql().Micros.Of(m.sql().Now) + `
FROM {{relay}} ORDER BY started_at, instance`
}

func (m monitor) Leases(ctx context.Context) (leases []operate.Lease, err error) {
	if err := m.checkVisible(ctx, "{{relay}}", "{{lane}}", "{{control}}"); err != nil {
		return nil, err
	}
	err = m.each(ctx, "relays", m.selectRelays(), nil, func(scan sqldialect.Scan) error {
		var l operate.Lease
		var started, now int64
		err := scan(&l.Instance, &l.Host, &l.Version, &l.Claim, &l.StartedSeconds, &l.Beat, &l.Epoch, &l.Protocol, &l.Report, &started, &now)
		read := heartbeat.Decode(l.Beat, started/1000, now/1000)
		l.Silent, l.Attends = read.Silent, read.Attends
		leases = append(leases, l)
		return err
	})
	return leases, err
}

// selectLanes reads the lane table: at most 256 rows.
const selectLanes = `SELECT lane, coalesce(owner, '') FROM {{lane}}`

func (m monitor) LaneOwners(ctx context.Context) (map[int]string, error) {
	owners := map[int]string{}
	return owners, m.each(ctx, "lanes", selectLanes, nil, func(scan sqldialect.Scan) error {
		var lane int
		var owner string
		err := scan(&lane, &owner)
		owners[lane] = owner
		return err
	})
}

func (m monitor) Beat(ctx context.Context, instance string) (n int64, err error) {
	err = m.each(ctx, "beat of a relay", "SELECT beat FROM {{relay}} WHERE instance = $1", []any{instance}, func(scan sqldialect.Scan) error {
		return scan(&n)
	})
	return n, err
}

// selectControls reads the pauses, and a few rows for each topic with branches.
func (m monitor) selectControls() string {
	return `SELECT kind, name, by, reason, coalesce(` + m.sql().Micros.Of("since") + `, 0)
FROM {{control}} WHERE kind <> '` + selfreport.ProbeRequest + `' ORDER BY kind, name`
}

func (m monitor) Controls(ctx context.Context) ([]storeapi.Control, error) {
	var controls []storeapi.Control
	err := m.each(ctx, "paused topics", m.selectControls(), nil, func(scan sqldialect.Scan) error {
		var c storeapi.Control
		var since int64
		err := scan(&c.Kind, &c.Name, &c.By, &c.Reason, &since)
		c.Since = time.UnixMicro(since).UTC()
		controls = append(controls, c)
		return err
	})
	return controls, err
}

// selectHealth reads the view that monitoring with SQL alone uses. It counts
// everything, without a bound.
const selectHealth = `
SELECT topic, branch, pending_events, oldest_pending_seconds, held_events, scheduled_events, dead_events
FROM {{health}} ORDER BY 1, 2`

// Health reports from the health view, which needs no right but to read it and
// works on a standby. Blocked keys are not in it.
func (m monitor) Health(ctx context.Context) (driver.Report, error) {
	if err := m.checkVisible(ctx, "{{health}}"); err != nil {
		return driver.Report{}, err
	}
	report := driver.Report{Topics: []driver.TopicReport{}}
	err := m.each(ctx, "health view", selectHealth, nil, func(scan sqldialect.Scan) error {
		var t driver.TopicReport
		var branch string
		err := scan(&t.Topic, &branch, &t.PendingEvents, &t.OldestPendingSeconds, &t.HeldEvents, &t.ScheduledEvents, &t.DeadEvents)
		if branch != "" {
			t.Topic = naming.CopyTopic(t.Topic, branch)
		}
		storeapi.AddTopic(&report, t)
		return err
	})
	return report, err
}
