//go:build linux

package chaos

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// These rounds follow "Planned switchover" in the runbook. The old server stays up and writable.
func TestChaos_Switchover(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, round := range map[string]struct {
		plan plan
		// replicate prepares the new server. promote makes it the stage's primary, and returns its address.
		replicate func(*stage) (promote func() string)
	}{
		"PostgreSQL":         {plan{}, (*stage).replicatePostgres},
		"PostgreSQL, tailed": {plan{tail: true}, (*stage).replicatePostgres},
		"PostgreSQL, cloned": {plan{}, (*stage).clonePostgres},
		"MariaDB":            {plan{maria: true}, (*stage).replicateMariaDB},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			round.plan.relays = 2
			s := newStage(t, round.plan)
			s.playSwitchover(round.replicate(s))
		})
	}
}

func (s *stage) playSwitchover(promote func() string) {
	oldAddr, writeOnOld := s.pinServer()
	hostName := testenv.Proxy(s.T, oldAddr)
	var sweeper *process // it keeps the old server's own address
	for _, r := range s.relays {
		config, err := os.ReadFile(r.config)
		testutil.Must(s.T, err)
		sweeper = newProcess(s.T, s.dir, "sweeper", string(config))
		testutil.Must(s.T, os.WriteFile(r.config, []byte(strings.ReplaceAll(string(config), oldAddr, hostName.Addr())), 0o600))
	}
	s.startRelays()
	stop := s.write(s.plan.writers)
	s.flow(200)

	s.broken = true
	stop()
	newAddr := promote()
	hostName.Redirect(newAddr)
	s.note("the name has moved from %s to %s", oldAddr, newAddr)
	stop = s.write(s.plan.writers)
	for _, r := range s.relays {
		r.awaitLine("the URL leads to another server")
		for _, addr := range []string{oldAddr, newAddr} {
			r.awaitLine(addr[strings.IndexByte(addr, ':'):] + "/" + s.database)
		}
	}
	s.flow(200)
	stop()

	late := outbox.NewID().String() // of a writer that has not moved
	writeOnOld(late)
	s.administrator.undone = append(s.administrator.undone, map[string]fact{late: {topic: "orders"}})
	s.relays[0].awaitLine("stop the old server's writers")
	postrider(s.T, "relay", "--once", "--config", sweeper.config)
	if !slices.ContainsFunc(s.read(), func(m message) bool { return m.id == late }) {
		s.Error("the event on the old server was not delivered")
	}
	s.finish(stop)
}

// pinServer returns the address of the present primary, and a function that writes an event there.
func (s *stage) pinServer() (addr string, write func(id string)) {
	const insert = "INSERT INTO outbox (event_id, topic, payload) VALUES ('%s', 'orders', '{}')"
	if m := s.maria; m != nil {
		return m.Addr(), func(id string) {
			m.Exec(s.T, "USE "+s.database+";"+fmt.Sprintf(insert, id))
		}
	}
	pg, url := s.pg, s.admin()
	return pg.Addr(), func(id string) { pg.Exec(s.T, url, fmt.Sprintf(insert, id)) }
}

func (s *stage) replicatePostgres() func() string {
	standby := s.pg.Standby(s.T)
	return func() string {
		s.awaitReplay(standby)
		standby.Promote(s.T)
		return s.usePostgres(standby)
	}
}

// clonePostgres makes a server with the same system identifier and timeline.
func (s *stage) clonePostgres() func() string {
	standby := s.pg.Standby(s.T)
	return func() string {
		s.awaitReplay(standby)
		standby.Detach()
		return s.usePostgres(standby)
	}
}

func (s *stage) awaitReplay(standby *testenv.PG) {
	end := s.pg.Query(s.T, s.admin(), "SELECT pg_current_wal_flush_lsn()::text")[0]
	s.until("the standby catches up", func() bool {
		return len(standby.Query(s.T, standby.Admin(), "SELECT 1 WHERE pg_last_wal_replay_lsn() >= '"+end+"'")) == 1
	})
}

func (s *stage) usePostgres(pg *testenv.PG) string {
	s.pg, s.asker = pg, nil
	s.primary.Store(pg)
	return pg.Addr()
}

func (s *stage) replicateMariaDB() func() string {
	replica := &mariadb{MySQLServer: testenv.StartMariaDB(s.T, testenv.MySQLConfig{Options: []string{"--server-id=2"}})}
	replica.db = replica.open(s.T, "", s.database)
	host, port, _ := strings.Cut(s.maria.Addr(), ":")
	replica.Exec(s.T, fmt.Sprintf("CHANGE MASTER TO master_host = '%s', master_port = %s, master_user = 'admin', master_password = '%s', master_use_gtid = slave_pos; START SLAVE",
		host, port, testenv.Password))
	return func() string {
		var end string
		testutil.Must(s.T, s.maria.db.QueryRowContext(s.Context(), "SELECT @@gtid_binlog_pos").Scan(&end))
		s.maria = replica
		s.until("the replica catches up", func() bool { return s.ask("SELECT MASTER_GTID_WAIT('"+end+"', 1)") == 0 })
		replica.Exec(s.T, "STOP SLAVE; RESET SLAVE ALL")
		return replica.Addr()
	}
}
