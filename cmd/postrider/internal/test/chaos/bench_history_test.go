//go:build linux

package chaos

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
)

// BenchmarkHistory measures what operators and housekeeping do with 10 million rows of
// history. Its parts share them, and use them up.
func BenchmarkHistory(b *testing.B) {
	r := newRig(b)
	// The relay fills the present slot, and may reach the next.
	first := r.ask(`SELECT max(slot) FROM outbox_delivered`) + 2
	for part := range expiringParts {
		r.exec(fmt.Sprintf(`INSERT INTO outbox_delivered (slot, delivered_at, %s) SELECT %d,
			CASE n WHEN 1 THEN now() ELSE now() - interval '%d days' + n * interval '1 ms' END, %s FROM generate_series(1, %d) n`,
			oldColumns, (first+part)%8, 10-part, oldValues, 10_000_000/expiringParts))
	}
	r.exec(`VACUUM ANALYZE outbox_delivered`)
	r.exec(`CHECKPOINT`)
	part := func(name string, measure func()) {
		b.Run(name, func(sub *testing.B) {
			r.B = sub
			measure()
		})
	}
	part("look at one topic", func() { r.look(1) })
	part("look at ten topics", func() { r.look(10) })
	part("prune", func() { r.compare(3, r.prune) })
	part("empty", func() {
		r.compare(expiringParts, func() func() {
			first++
			return r.expire((first - 1) % 8)
		})
	})
}

const (
	// expiringParts have one young row each, which keeps them until it is removed.
	expiringParts = 5

	oldColumns = `id, event_id, generation, topic, key, content_type, created_at, queued_at, attempts`
	oldValues  = `n, (SELECT gen_random_uuid()), 0, 'old', '', '', now(), now(), 0`
)

// look times status, as a process from its start to its end, and a scrape, with 100,000
// pending and 1,000 dead events. In ten topics no count reaches its bound before the last row.
func (r *rig) look(topics int) {
	r.exec(`INSERT INTO outbox_control (kind, name) SELECT 'topic', 'paused-' || n FROM generate_series(0, 9) n`)
	r.exec(fmt.Sprintf(`INSERT INTO outbox (topic, key, payload)
		SELECT 'paused-' || n %% %d, 'key-' || n, convert_to(repeat('x', 300), 'UTF8') FROM generate_series(1, 100000) n`, topics))
	r.exec(`INSERT INTO outbox_dead (cause_class, cause, ` + oldColumns + `) SELECT 'permanent', '', ` + oldValues + ` FROM generate_series(1, 1000) n`)
	defer r.exec(`DELETE FROM outbox_control`)
	defer r.exec(`TRUNCATE outbox_dead`)
	defer r.exec(`TRUNCATE outbox`)
	measure := func(name, want string, ask func() string) {
		var times []time.Duration
		for range 20 {
			began := time.Now()
			if got := ask(); !strings.Contains(got, want) {
				r.Fatalf("%s: no %s in\n%s", name, want, got)
			}
			times = append(times, time.Since(began))
		}
		r.ReportMetric(percentile(times, 50), name+"-p50-ms")
		r.ReportMetric(percentile(times, 100), name+"-max-ms")
	}
	admin := regexp.MustCompile(`http://[0-9.:]+`).FindString(r.relay.tail(1000))
	for _, backlog := range []string{"fresh", "vacuumed"} {
		measure(backlog+"-status", fmt.Sprint("pending ", 10_000*topics), func() string { return postrider(r, "status", "--database", r.url) })
		measure(backlog+"-scrape", `topic="paused-0"} 10000`, func() string { return r.get(admin + "/metrics") })
		r.exec(`VACUUM outbox`) // as autovacuum does to a backlog that stands for a minute
	}
}

func (r *rig) get(url string) string {
	request, err := http.NewRequestWithContext(r.Context(), http.MethodGet, url, nil)
	if err != nil {
		r.Fatal(err)
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		r.Fatal(err)
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body) // the caller finds what is missing
	return string(body)
}

// prune starts the command at its default rate, and returns when it has begun to remove rows.
func (r *rig) prune() (end func()) {
	until := time.Now().AddDate(0, 0, -10).Add(time.Minute).Format(time.RFC3339)
	file := testenv.Command(r)
	cmd := exec.CommandContext(r.Context(), file, "prune", "--database", r.url, "--until", until)
	if err := cmd.Start(); err != nil {
		r.Fatal(err)
	}
	running := func() bool {
		return r.ask(`SELECT count(*) FROM outbox_operation WHERE state = 'running' AND done > 0`) == 1
	}
	for began := time.Now(); !running() && time.Since(began) < patience; {
		time.Sleep(20 * time.Millisecond)
	}
	return func() {
		if !running() {
			r.Error("the prune did not last as long as the drain")
		}
		_ = cmd.Process.Signal(syscall.SIGINT)
		_ = cmd.Wait() // an abort exits 1
	}
}

// expire lets the relay empty a part, which it does first thing after its start.
func (r *rig) expire(slot int) (end func()) {
	r.exec(fmt.Sprintf(`DELETE FROM outbox_delivered WHERE slot = %d AND delivered_at > now() - interval '1 day'`, slot))
	return func() {
		if r.ask(fmt.Sprintf(`SELECT pg_relation_size('outbox_delivered_%d')`, slot)) > 0 {
			r.Errorf("part %d was not emptied during the drain", slot)
		}
	}
}

// compare starts the relay on a backlog while writers commit, in turns without a chore and
// with one.
func (r *rig) compare(rounds int, chore func() (end func())) {
	const events = 150_000
	var took [2]time.Duration
	var writes [2][]time.Duration
	for i := range 2 * rounds {
		r.relay.stop()
		r.exec(`TRUNCATE outbox`)
		r.fill(events, 300)
		end := func() {}
		if i%2 == 1 {
			end = chore()
		}
		stopWriters := r.write()
		r.relay.start()
		took[i%2] += r.drained()
		writes[i%2] = append(writes[i%2], stopWriters()...)
		end()
	}
	r.ReportMetric(float64(rounds*events)/took[1].Seconds(), "events/s")
	r.ReportMetric(took[0].Seconds()/took[1].Seconds(), "×drain")
	r.ReportMetric(percentile(writes[1], 99), "write-p99-ms")
	r.ReportMetric(percentile(writes[1], 99)/percentile(writes[0], 99), "×write-p99")
	// These tell one short stall from a slowdown that lasts.
	r.ReportMetric(percentile(writes[1], 50)/percentile(writes[0], 50), "×write-p50")
	r.ReportMetric(percentile(writes[1], 100), "write-max-ms")
	r.ReportMetric(percentile(writes[0], 100), "baseline-write-max-ms")
}

// write has four writers commit up to 100 events a second each; stop returns how long each took.
func (r *rig) write() (stop func() []time.Duration) {
	ctx, cancel := context.WithCancel(r.Context())
	var writers sync.WaitGroup
	times := make([][]time.Duration, 4)
	for i := range times {
		conn := r.connect()
		writers.Go(func() {
			for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
				began := time.Now()
				if _, err := conn.Exec(r.Context(), `INSERT INTO outbox (topic, payload) VALUES ('orders', '{}')`); err != nil {
					r.Error(err)
					return
				}
				times[i] = append(times[i], time.Since(began))
			}
		})
	}
	return func() []time.Duration {
		cancel()
		writers.Wait()
		return slices.Concat(times...)
	}
}

// percentile is in milliseconds.
func percentile(times []time.Duration, p int) float64 {
	slices.Sort(times)
	return times[(len(times)-1)*p/100].Seconds() * 1000
}
