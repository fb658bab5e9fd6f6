//go:build linux

package chaos

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/postrider/postrider/outbox"
)

// administrator makes the changes of a stage, and keeps what the checker must know about them.
type administrator struct {
	s *stage
	// writing is shared by the writers' transactions. Locking it stops the application.
	writing  sync.RWMutex
	urlFiles []string
	imports  int
	// undone has, for each restore, the committed events that its backup did not hold.
	undone []map[string]fact
	// purged are the events whose rows were removed from an adopted table after their delivery.
	purged map[string]fact
}

// databaseAdmin is the part of the changes that differs between databases.
type databaseAdmin interface {
	// exec runs statements in the outbox's database.
	exec(script string)
	backUp() (restore func())
	// truncate empties a table and restarts its ids.
	truncate(table string)
	// swap replaces a table with a copy.
	swap(table string)
	addLogin() (name string)
	// dropLogin leaves the sessions of the login open.
	dropLogin(name string)
}

func (a *administrator) database() databaseAdmin {
	if a.s.maria != nil {
		return mariaDBAdmin{a.s}
	}
	return postgresAdmin{a.s}
}

// table is the one that the relays read.
func (a *administrator) table() string {
	if a.s.plan.table != nil {
		return "events"
	}
	return "outbox"
}

// restore goes back to a backup after later events were delivered. Their ids are used again,
// the backup's pending events are pending again, and the leases are those of the past.
func (a *administrator) restore() {
	s := a.s
	restore := a.database().backUp()
	written, delivered := s.ledger.written(), s.streamed()
	s.until("events follow the backup", func() bool { return s.ledger.written() > written+100 && s.streamed() > delivered+100 })
	a.writing.Lock()
	defer a.writing.Unlock()
	undone := s.committed()
	restore()
	for id := range s.committed() {
		delete(undone, id)
	}
	s.note("the restore undid %d events", len(undone))
	a.undone = append(a.undone, undone)
}

// whileDrained stops the application, and calls do when nothing is pending.
func (a *administrator) whileDrained(do func()) {
	a.writing.Lock()
	defer a.writing.Unlock()
	a.s.until("the outbox is drained", a.s.empty)
	do()
}

func (a *administrator) resetIDs() {
	a.whileDrained(func() {
		if a.s.plan.table != nil {
			maps.Copy(a.purged, a.s.teamTruth())
			a.database().truncate("written")
		}
		a.database().truncate(a.table())
	})
}

func (a *administrator) swapTable() { a.database().swap(a.table()) }

// importEvents inserts events of a new key with ids far above those drawn so far. PostgreSQL's
// sequence stays behind them.
func (a *administrator) importEvents() {
	s := a.s
	a.imports++
	key, overriding := "`key`", ""
	if s.maria == nil {
		key, overriding = "key", "OVERRIDING SYSTEM VALUE"
	} else { // the writers would draw the ids that follow the first imported one
		a.writing.Lock()
		defer a.writing.Unlock()
	}
	const columns = "event_id, topic, aggregate, payload, created_at"
	script, began := []string{"BEGIN"}, time.Now().UTC()
	add := func(format string, args ...any) { script = append(script, fmt.Sprintf(format, args...)) }
	for version := 1; version <= 20; version++ {
		id := a.imports*10_000_000 + version
		event := fmt.Sprintf("'%s', '%s', 'imported-%d'", outbox.NewID(), topics[0], a.imports)
		if s.plan.table == nil {
			add("INSERT INTO outbox (id, event_id, topic, %s, payload) %s VALUES (%d, %s, '{}')", key, overriding, id, event)
			add("INSERT INTO truth VALUES (%s, %d, NULL)", event, version)
			continue
		}
		event += ", '{}', " + began.Add(time.Duration(version)*time.Microsecond).Format("'2006-01-02 15:04:05.000000'")
		add("INSERT INTO written (%s, version) VALUES (%s, %d)", columns, event, version)
		if s.plan.table.textID {
			add("INSERT INTO events (%s) VALUES (%s)", columns, event)
		} else {
			add("INSERT INTO events (%s, id) VALUES (%s, %d)", columns, event, id)
		}
	}
	add("COMMIT")
	a.database().exec(strings.Join(script, ";\n"))
}

// rotateLogin gives the relays a new login through their files, and drops the old one.
func (a *administrator) rotateLogin() {
	s, old := a.s, a.s.relayer
	s.relayer = a.database().addLogin()
	a.database().exec(a.grants())
	for _, file := range a.urlFiles {
		url, err := os.ReadFile(file)
		if err != nil {
			s.Fatal(err)
		}
		a.replaceFile(file, strings.Replace(string(url), old, s.relayer, 1))
	}
	a.database().dropLogin(old)
}

// grants returns the SQL for the privileges of the relays and the writers.
func (a *administrator) grants() string {
	s := a.s
	if s.plan.table != nil {
		return postrider(s.T, "grants", "--config", s.relays[0].config, "--relay", s.relayer) + "GRANT INSERT ON events TO " + s.writer
	}
	return postrider(s.T, "grants", "--config", s.relays[0].config, "--relay", s.relayer, "--writer", s.writer)
}

var urlSetting = regexp.MustCompile(`(\w*url)(_file)?: "([^"]*)"`)

// moveURLsToFiles rewrites a database's settings so that rotateLogin can change its URLs.
func (a *administrator) moveURLsToFiles(settings string) string {
	return urlSetting.ReplaceAllStringFunc(settings, func(setting string) string {
		parts := urlSetting.FindStringSubmatch(setting)
		file := parts[3]
		if parts[2] == "" {
			file = filepath.Join(a.s.dir, fmt.Sprint("url-", len(a.urlFiles)))
			a.replaceFile(file, parts[3])
		}
		a.urlFiles = append(a.urlFiles, file)
		return fmt.Sprintf("%s_file: %q", parts[1], file)
	})
}

func (a *administrator) replaceFile(file, text string) {
	if err := os.WriteFile(file+".new", []byte(text), 0o600); err != nil {
		a.s.Fatal(err)
	}
	if err := os.Rename(file+".new", file); err != nil {
		a.s.Fatal(err)
	}
}

// awaitStandby keeps a later promotion from undoing a change.
func (a *administrator) awaitStandby() {
	s := a.s
	if s.standby == nil {
		return
	}
	position := s.pg.Query(s.T, s.pg.Admin(), "SELECT pg_current_wal_lsn()")[0]
	s.until("the standby has the change", func() bool {
		return s.ask("SELECT count(*) FROM pg_stat_replication WHERE application_name = 'linked' AND replay_lsn >= '"+position+"'") == 1
	})
}

// awaitHeartbeats returns when each relay has renewed its lease or taken a new one. The lanes
// alone prove nothing, because they keep their owners if all relays are stuck.
func (a *administrator) awaitHeartbeats() {
	s := a.s
	a.database().exec("CREATE TABLE beats AS SELECT instance, beat FROM outbox_relay")
	s.until("each relay renews its lease", func() bool {
		return s.ask("SELECT count(*) FROM outbox_relay WHERE (instance, beat) NOT IN (SELECT instance, beat FROM beats)") >= len(s.relays)
	})
	a.database().exec("DROP TABLE beats")
	a.awaitStandby()
}
