//go:build linux

package compare

import (
	"database/sql"
	"maps"
	"syscall"

	"github.com/jackc/pgx/v5"
)

// The figures of the sustained phase.
const (
	aloneCPU    figure = "sustained_cpu_percent"
	aloneP50    figure = "sustained_p50_ms"
	severalCPU  figure = "several_relays_cpu_percent"
	severalP50  figure = "several_relays_p50_ms"
	snapshotCPU figure = "old_snapshot_cpu_percent"
	snapshotP50 figure = "old_snapshot_p50_ms"
)

func sustainedRows(server string, contestants [3]string) []row {
	prefix := "Sustained on " + server
	return []row{
		{prefix + ", one relay: the server's CPU, % of a core", aloneCPU, contestants},
		{prefix + ", one relay: p50 ms", aloneP50, contestants},
		{prefix + ", three relays: the server's CPU, % of a core", severalCPU, [3]string{contestants[0]}},
		{prefix + ", three relays: p50 ms", severalP50, [3]string{contestants[0]}},
		{prefix + ", one relay: mean fetch, ms", fetchTime, [3]string{contestants[0]}},
		{prefix + ", one relay: the wait that `size` estimates, ms", aloneEstimate, [3]string{contestants[0]}},
		{prefix + ", three relays: mean fetch, ms", severalFetch, [3]string{contestants[0]}},
		{prefix + ", three relays: the wait that `size` estimates, ms", severalEstimate, [3]string{contestants[0]}},
		{prefix + ", beside an old snapshot: the server's CPU, % of a core", snapshotCPU, contestants},
		{prefix + ", beside an old snapshot: p50 ms", snapshotP50, contestants},
	}
}

// sustainedLoad adds what production has to the steady load, one thing after the other.
func (r *run) sustainedLoad() {
	if r.db != nil {
		r.setAutovacuum("on")
		defer r.setAutovacuum("off")
	}
	if r.c.peers > 0 {
		r.restartWithMetrics()
	}
	if ms, ok := r.sustainFor(aloneCPU, aloneP50)[fetchTime]; ok {
		maps.Copy(r.figures, figures{fetchTime: ms, aloneEstimate: r.estimate(ms, 1)})
	}
	admin := r.admin
	r.admin = "" // the peers cannot share it
	for range r.c.peers {
		defer r.startPeer()()
	}
	r.admin = admin
	if r.c.peers > 0 {
		if ms, ok := r.sustainFor(severalCPU, severalP50)[fetchTime]; ok {
			maps.Copy(r.figures, figures{severalFetch: ms, severalEstimate: r.estimate(ms, 1+r.c.peers)})
		}
	}
	if d, ok := r.database.(interface{ holdSnapshot() (release func()) }); ok {
		defer d.holdSnapshot()()
		r.sustainFor(snapshotCPU, snapshotP50)
	}
}

// sustainFor measures the last third of one part, when dead rows have piled up.
func (r *run) sustainFor(cpu, latency figure) figures {
	got := r.steadyLoad(r.sustain*2/3, r.sustain/3)
	maps.Copy(r.figures, figures{cpu: got[databaseCPU], latency: got[p50]})
	return got
}

// startPeer starts a further relay. stop fails the run if that relay has failed.
func (r *run) startPeer() (stop func()) {
	cmd := r.c.relay(r)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = r.dir, r.environment(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	r.check(cmd.Start())
	return func() {
		r.check(cmd.Process.Signal(syscall.SIGTERM))
		r.check(cmd.Wait())
	}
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
