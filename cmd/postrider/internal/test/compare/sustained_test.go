//go:build linux

package compare

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"os/exec"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/cmd/postrider/internal/bench/size"
	"github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"
)

// sustainedLoad adds what production has to the steady load, one thing after the other.
func (r *run) sustainedLoad() {
	if r.db != nil {
		r.setAutovacuum("on")
		defer r.setAutovacuum("off")
	}
	r.calmRelays()
	r.sustainFor(report.Sustained)
	if r.c.ours && r.c.database == report.Postgres { // relays that follow a log never share
		r.calmRelays(fmt.Sprint("POSTRIDER_RELAY__ACTIVE=", shippedRelays))
		r.sustainFor(report.Sharing)
		r.calmRelays()
	}
	if d, ok := r.database.(interface{ holdSnapshot() (release func()) }); ok {
		defer d.holdSnapshot()()
		r.sustainFor(report.OldSnapshot)
	}
}

// sustainFor measures the last third of one part, when dead rows have piled up.
func (r *run) sustainFor(part report.Part) {
	got := r.steadyLoad(r.sustain*2/3, r.sustain/3)
	if ms, ok := got[report.FetchTime]; ok {
		got[report.Estimate] = r.estimate(ms, max(int(got[report.Delivering]), 1))
	}
	for f, value := range got {
		r.figures[f.In(part)] = value
	}
}

// estimate returns the median wait in milliseconds that "postrider size" predicts for the steady load.
func (r *run) estimate(fetchMS float64, relays int) float64 {
	cmd := exec.Command(r.postrider, "size", "--json", "--rate", fmt.Sprint(r.rateOn(r.c.database)), "--relays", fmt.Sprint(relays), "--fetch", fmt.Sprintf("%.3fms", fetchMS))
	if read, tails := map[report.Database]string{report.MySQL: "tail", report.MongoDB: size.ReadStream}[r.c.database]; tails {
		cmd.Args = append(cmd.Args, "--read", read)
	}
	cmd.Env = r.environment()
	out, err := cmd.Output()
	r.check(err)
	var e size.Estimate
	r.check(json.Unmarshal(out, &e))
	return 1000 * e.WaitSeconds
}

func (r *run) setAutovacuum(value string) {
	r.exec("ALTER SYSTEM SET autovacuum = " + value)
	r.exec("SELECT pg_reload_conf()")
	r.await("autovacuum to be "+value, func() bool { return ask[string](r, "SHOW autovacuum") == value })
}

func (d postgresDatabase) holdSnapshot() (release func()) {
	tx, err := d.db.BeginTx(d.t.Context(), pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	d.check(err)
	_, err = tx.Exec(d.t.Context(), "SELECT count(*) FROM account")
	d.check(err)
	return func() { d.check(tx.Rollback(d.t.Context())) }
}

func (d mysqlDatabase) holdSnapshot() (release func()) {
	tx, err := d.db.BeginTx(d.r.t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
	d.r.check(err)
	_, err = tx.ExecContext(d.r.t.Context(), "SELECT count(*) FROM account")
	d.r.check(err)
	return func() { d.r.check(tx.Rollback()) }
}
