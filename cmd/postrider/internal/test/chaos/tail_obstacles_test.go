//go:build linux

package chaos

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// obstacle is something that keeps a relay from tailing.
type obstacle struct {
	name string
	// status and doctor are among the words of these commands about it.
	status, doctor string
	settings       map[string]string
	// sudden raises it while the relay tails, not before it starts.
	sudden bool
	raise  func(*stage) (remove func())
}

var obstacles = []obstacle{
	{
		name: "wal_level", status: "wal_level", doctor: "wal_level is replica", settings: map[string]string{"wal_level": "replica"},
		raise: func(s *stage) func() {
			return func() { s.exec(`ALTER SYSTEM SET wal_level = logical`); s.pg.Restart() }
		},
	},
	{
		name: "no right", status: "needs REPLICATION", doctor: "lacks the REPLICATION attribute",
		raise: func(s *stage) func() {
			s.exec(`ALTER ROLE ` + s.relayer + ` NOREPLICATION`)
			return func() { s.exec(postrider(s.T, "grants", "--relay", s.relayer, "--config", s.relays[0].config)) }
		},
	},
	{
		name: "a pooler", status: "pooler", doctor: "direct_url",
		raise: func(s *stage) func() {
			s.bouncer = testenv.PgBouncer(s.T, s.pg, testenv.PgBouncerConfig{})
			file := filepath.Join(s.dir, "url")
			s.must(os.WriteFile(file, []byte(s.bouncer.URL(s.pg.URL(s.relayer, s.database))), 0o600))
			s.configure("read: tail", fmt.Sprintf("read: tail, direct_url_file: %q", file))
			return func() { s.urlFile(s.pg) }
		},
	},
	{
		name: "no free slot", status: "max_replication_slots", doctor: "max_replication_slots", settings: map[string]string{"max_replication_slots": "1"},
		raise: func(s *stage) func() {
			s.exec(`SELECT pg_create_physical_replication_slot('other')`)
			return func() { s.exec(`SELECT pg_drop_replication_slot('other')`) }
		},
	},
	{
		name: "no free walsender", status: "max_wal_senders", doctor: "max_wal_senders", settings: map[string]string{"max_wal_senders": "1"},
		raise: func(s *stage) func() {
			other := s.session(s.admin()+"&replication=database", "")
			return func() { s.must(other.Close(s.Context())) }
		},
	},
	{name: "an old transaction", status: "old transaction", doctor: "slot from being created", raise: (*stage).oldTransaction},
	// A slot that is older than its publication would fail for ever.
	{name: "no publication", status: "publication", doctor: "does not exist", raise: alterPublication(`DROP PUBLICATION postrider_outbox`)},
	// The stream falls silent without an error.
	{
		name: "the publication loses its table", status: "publication", doctor: "does not name the outbox", sudden: true,
		raise: alterPublication(`ALTER PUBLICATION postrider_outbox DROP TABLE outbox`),
	},
	// Commits would wait for the relay, and take its word for a standby's.
	{
		name: "any standby is synchronous", status: "synchronous", doctor: "synchronous_standby_names", sudden: true,
		settings: map[string]string{"synchronous_commit": "local"},
		raise: func(s *stage) func() {
			s.exec(`ALTER SYSTEM SET synchronous_standby_names = '*'`, `SELECT pg_reload_conf()`)
			return func() { s.exec(`ALTER SYSTEM RESET synchronous_standby_names`, `SELECT pg_reload_conf()`) }
		},
	},
}

func alterPublication(sql string) func(*stage) func() {
	return func(s *stage) func() {
		s.exec(sql)
		return func() { postrider(s.T, "migrate", "up", "--tail", "--database", s.admin()) }
	}
}

func TestTail_PollsSaysWhyAndRecovers(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, o := range obstacles {
		t.Run(o.name, func(t *testing.T) {
			t.Parallel()
			onEachVersion(t, plan{relays: 1, lease: 10 * time.Second, publish: 5 * time.Second, drain: time.Minute, settings: o.settings}, o.play)
		})
	}
}

func (o obstacle) play(s *stage) {
	s.broken = true // status is as fresh as the lease is short, and a short one may lapse
	if o.sudden {
		s.startRelays()
		s.burst()
	}
	remove := o.raise(s)
	if !o.sudden {
		s.startRelays()
	}
	s.put(20, 0, 0)
	s.until("events are polled", s.empty)
	s.awaitTailing(false)
	s.seldom("status says "+o.status, func() bool { return strings.Contains(s.reading(), o.status) })
	s.seldom("doctor says "+o.doctor, func() bool { return strings.Contains(s.tailActions(), o.doctor) })
	s.seldom("a metric says so", func() bool { return s.relays[0].metric("outbox_tail_fallback") == 1 })
	s.exec(`INSERT INTO outbox (topic, key, held) VALUES ('orders', 'asked', 'blocked')`)
	s.seldom("why says "+o.status, func() bool { return strings.Contains(string(s.operate("why", "--key", "asked")), o.status) })
	s.exec(`DELETE FROM outbox WHERE key = 'asked'`)
	remove()
	s.burst()
	s.seldom("status and doctor are content", func() bool { return s.reading() == "tail" && s.tailActions() == "" })
	s.finish(func() {})
}

// A walsender that waits for a lock does not notice that its client is gone. Each start
// of a relay would leave one more slot that keeps log.
func TestTail_ASlotThatIsStillBeingCreatedGoesWithItsRelay(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onEachVersion(t, plan{relays: 1, drain: time.Minute}, func(s *stage) {
		s.oldTransaction()
		startAnd := func(end func(*process)) {
			s.startRelays()
			s.until("the slot waits", func() bool {
				return s.ask(`SELECT count(*) FROM `+slots+` AND pg_blocking_pids(active_pid) <> '{}'`) > 0
			})
			end(s.relays[0])
			s.awaitNoSlot()
		}
		s.until("the server notices a kill, and waits for no time-out", func() bool {
			startAnd((*process).kill)
			return s.serverSaid("connection to client lost")
		})
		startAnd(s.stop)
	})
}

// answer is what is needed here of status and doctor.
type answer struct {
	Relays []struct{ Read string }
	doctor.Checkup
}

// operate runs a command with a relay's configuration, whatever its exit code.
func (s *stage) operate(args ...string) []byte {
	s.Helper()
	file := testenv.Command(s.T)
	out, _ := exec.Command(file, append(args, "--config", s.relays[0].config)...).Output()
	return out
}

func (s *stage) consult(command string) answer {
	s.Helper()
	var all struct{ Databases []answer }
	if json.Unmarshal(s.operate(command, "--json"), &all) != nil || len(all.Databases) == 0 {
		return answer{}
	}
	return all.Databases[0]
}

// reading is how the relay reads, in the words of status.
func (s *stage) reading() (text string) {
	for _, r := range s.consult("status").Relays {
		text = r.Read
	}
	s.note("status: %s", text)
	return text
}

// tailActions is what doctor wants done for tailing.
func (s *stage) tailActions() (text string) {
	a := s.consult("doctor")
	if !slices.Contains(a.Checked, "tail") {
		return "not checked"
	}
	for _, f := range a.Findings {
		if f.Check == "tail" && f.Severity == doctor.Action {
			text += f.Problem + " (" + f.Hint + ") "
		}
	}
	s.note("doctor: %s", text)
	return text
}
