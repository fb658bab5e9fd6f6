//go:build linux

package chaos

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// onEachVersion plays a test with relays that tail, on each version of this run.
func onEachVersion(t *testing.T, p plan, test func(*stage)) {
	t.Helper()
	versions := testenv.PGVersions()
	if tier.Soaking() && !tier.FullSize() { // the tests take turns
		versions = versions[crc32.ChecksumIEEE([]byte(t.Name()))%uint32(len(versions)):][:1]
	}
	for _, version := range versions {
		t.Run(strconv.Itoa(version), func(t *testing.T) {
			t.Parallel()
			p := p
			p.tail, p.version = true, version
			test(newStage(t, p))
		})
	}
}

// calm makes a plan whose time-outs do not lapse on a busy machine, so that a duplicate
// has no excuse. It has one relay by default.
func calm(p plan) plan {
	p.relays, p.lease, p.publish, p.drain = cmp.Or(p.relays, 1), 2*time.Minute, time.Minute, time.Minute
	return p
}

// playOnce is a round around something that must not make a single duplicate.
func (s *stage) playOnce(middle func()) {
	s.Helper()
	heard := s.overhear()
	s.startRelays()
	s.burst()
	middle()
	s.burst()
	if got, sent := s.finish(func() {}), len(heard()); sent != got.committed {
		s.Errorf("%d messages were sent for %d events", sent, got.committed)
	}
}

// burst writes until events come by the log.
func (s *stage) burst() {
	s.Helper()
	s.awaitTailing(true)
	defer s.write(2)()
	s.flow(30)
}

// overhear returns a function for the messages that were published since its last call.
// A row that both the log and the table bring would be sent twice within milliseconds,
// which even JetStream's shortest duplicate window hides.
func (s *stage) overhear() func() []*nats.Msg {
	s.Helper()
	nc, err := nats.Connect(s.nats.URL(), nats.Timeout(patience), nats.SyncQueueLen(scaled(1<<20, 1<<17)))
	s.must(err)
	s.Cleanup(nc.Close)
	sub, err := nc.SubscribeSync("*")
	s.must(err)
	s.must(sub.SetPendingLimits(-1, -1))
	s.must(nc.FlushTimeout(patience))
	return func() (heard []*nats.Msg) {
		s.must(nc.FlushTimeout(patience))
		n, _, err := sub.Pending()
		s.must(err)
		for range n {
			m, err := sub.NextMsg(patience)
			s.must(err)
			heard = append(heard, m)
		}
		return heard
	}
}

func (s *stage) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

var adminAddress = regexp.MustCompile(`address=(http://[\d.:]+)\n`)

// metric is the value of a relay's series, or -1 if the relay does not tell.
func (p *process) metric(name string) int {
	log, err := os.ReadFile(p.log)
	if err != nil || !p.running() {
		return -1
	}
	address := adminAddress.FindSubmatch(log[p.from:])
	if address == nil {
		return -1
	}
	client := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true}}
	response, err := client.Get(string(address[1]) + "/metrics")
	if err != nil {
		return -1
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	_, line, _ := strings.Cut(string(text), "\n"+name+"{")
	_, number, _ := strings.Cut(line, "} ")
	value := -1.0
	_, _ = fmt.Sscan(number, &value)
	return int(value)
}

// tailer is the relay that tails, or nil.
func tailer(relays []*process) *process {
	for _, r := range relays {
		if r.metric("outbox_tailing") == 1 {
			return r
		}
	}
	return nil
}

// free are the relays that no fault holds: a paused one would not answer.
func (s *stage) free() []*process {
	return slices.DeleteFunc(slices.Clone(s.relays), func(r *process) bool { return s.taken[r] })
}

// awaitTailing returns when a relay says so.
func (s *stage) awaitTailing(want bool) {
	s.Helper()
	value := map[bool]int{true: 1}[want]
	s.seldom(fmt.Sprint("outbox_tailing is ", value), func() bool {
		return slices.ContainsFunc(s.free(), func(r *process) bool { return r.metric("outbox_tailing") == value })
	})
}

// seldom is until for a question that is dear or is asked for long.
func (s *stage) seldom(what string, is func() bool) {
	s.Helper()
	var pause time.Duration
	s.until(what, func() bool {
		time.Sleep(pause)
		pause = min(pause+50*time.Millisecond, time.Second)
		return is()
	})
}

// awaitTailed returns when more events have come by the log. Somebody has to write them.
func (s *stage) awaitTailed() {
	s.Helper()
	first := map[*process]int{}
	s.seldom("events come by the log", func() bool {
		for _, r := range s.free() {
			n := r.metric("outbox_tailed_total")
			if before, ok := first[r]; ok && n >= before+10 {
				return true
			} else if !ok && n >= 0 {
				first[r] = n
			}
		}
		return false
	})
	s.note("events come by the log")
	if s.ask(`SELECT count(*) FROM `+slots+` AND (NOT temporary OR confirmed_flush_lsn > pg_current_wal_lsn())`) > 0 {
		s.Error("a slot is permanent, or has confirmed log that is not written yet")
	}
}

// slots are those of the relays.
const slots = `pg_replication_slots WHERE slot_type = 'logical'`

// walsender waits for the one slot that is read, and returns its reader's pid.
func (s *stage) walsender() (pid int) {
	s.Helper()
	s.seldom("one slot is read", func() bool {
		pid = s.ask(`SELECT CASE count(*) WHEN 1 THEN coalesce(max(active_pid), 0) ELSE 0 END FROM ` + slots + ` AND confirmed_flush_lsn IS NOT NULL`)
		return pid > 0
	})
	return pid
}

func (s *stage) awaitNoSlot() {
	s.Helper()
	s.seldom("no slot is left", func() bool { return s.ask(`SELECT count(*) FROM `+slots) == 0 })
}

// terminateWalsenders does so every 200 ms, and returns how many it found.
func (s *stage) terminateWalsenders(times int) (n int) {
	s.Helper()
	for range times {
		n += s.pg.TerminateWalsenders(s.T, s.admin())
		time.Sleep(200 * time.Millisecond)
	}
	s.note("%d walsenders terminated", n)
	return n
}

// exec runs statements as the superuser, each in a transaction of its own.
func (s *stage) exec(statements ...string) {
	s.Helper()
	conn := s.session(s.admin(), "")
	defer conn.Close(s.Context())
	for _, sql := range statements {
		_, err := conn.Exec(s.Context(), sql)
		s.must(err)
	}
}

// session runs SQL on a connection that stays open.
func (s *stage) session(url, sql string) *pgx.Conn {
	s.Helper()
	conn, err := pgx.Connect(s.Context(), url)
	s.must(err)
	s.Cleanup(func() { _ = conn.Close(context.Background()) })
	_, err = conn.Exec(s.Context(), sql)
	s.must(err)
	return conn
}

// oldTransaction begins one that has written, in another database.
func (s *stage) oldTransaction() (end func()) {
	s.Helper()
	conn := s.session(s.pg.Admin(), `BEGIN; SELECT pg_logical_emit_message(true, 'old', '')`)
	return func() { s.must(conn.Close(s.Context())) }
}

// fillSegments moves the log on by n segments of 16 MiB.
func (s *stage) fillSegments(n int) {
	s.Helper()
	s.exec(slices.Repeat([]string{`SELECT pg_logical_emit_message(true, 'noise', ''), pg_switch_wal()`}, n)...)
}

// serverSaid reports whether the database's log has a text.
func (s *stage) serverSaid(text string) bool {
	s.Helper()
	log, err := os.ReadFile(s.pg.LogFile())
	s.must(err)
	return strings.Contains(string(log), text)
}

// configure replaces a text in the configuration of each relay, and tells those that run.
func (s *stage) configure(from, to string) {
	s.Helper()
	for _, r := range s.relays {
		text, err := os.ReadFile(r.config)
		s.must(err)
		s.must(os.WriteFile(r.config+".new", []byte(strings.Replace(string(text), from, to, 1)), 0o600))
		s.must(os.Rename(r.config+".new", r.config))
		if r.running() {
			r.awaitLine("relay started")
			r.signal(syscall.SIGHUP)
		}
	}
}
