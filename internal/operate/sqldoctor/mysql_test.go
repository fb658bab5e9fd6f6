//go:build unix

package sqldoctor_test

import (
	"fmt"
	"testing"

	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/operate/sqldoctor"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/store/mysql"
)

func TestMySQL_S03_HealthyThenBroken(t *testing.T) {
	t.Parallel()
	mysqlStory(onMySQL(t, testenv.MySQL(t)))
}

func TestMySQL_WarnsOfMariaDBsDumpTool(t *testing.T) {
	t.Parallel()
	onMySQL(t, testenv.MySQL(t)).finds("backup", doctor.Note, "mariadb-dump", "table outbox,", "mysqldump --version")
	onMySQL(t, testenv.MariaDB(t)).passes("backup")
}

// The note appears on exactly those servers that refuse, and its advice works.
func TestMySQL_AlterOnOldVersions(t *testing.T) {
	t.Parallel()
	server := testenv.MySQL(t)
	p := onMySQL(t, server)
	const index = "CREATE INDEX by_time ON outbox (created_at)"
	if _, err := p.owner.Exec(index); err == nil {
		p.passes("alter")
		return
	}
	p.finds("alter", doctor.Note, "Invalid default value", "STRICT_ALL_TABLES")
	p.owner.SetMaxOpenConns(1)
	p.exec("SET SESSION sql_mode = 'STRICT_ALL_TABLES'", index)
}

func TestMariaDB_S03_HealthyThenBroken(t *testing.T) {
	t.Parallel()
	p := onMySQL(t, testenv.StartMariaDB(t, testenv.MySQLConfig{}))
	mysqlStory(p)
	p.finds("setup", doctor.Action, "innodb_flush_log_at_trx_commit")
	p.finds("setup", doctor.Action, "sync_binlog")
	p.exec("SET GLOBAL rpl_semi_sync_master_enabled = ON")
	p.finds("replication", doctor.Action, "AFTER_COMMIT")
	p.finds("replication", doctor.Action, "no replica confirms")
	p.exec("SET GLOBAL rpl_semi_sync_master_enabled = OFF")
}

func mysqlStory(p *patient) {
	p.DB.SetMaxIdleConns(0) // a global right counts from the next connection
	p.passes("backlog", "rights", "indexes", "commits", "durability", "replication", "clock")
	tx, pid := p.begin("INSERT INTO outbox (topic, payload) VALUES ('t', '" + canary + "')")
	p.finds("transactions", doctor.Unknown, "PROCESS")
	p.exec("GRANT PROCESS ON *.* TO " + p.role)
	p.DB.SetMaxIdleConns(1)
	must(p.DB.Exec("SET time_zone = '+09:00'"))
	p.passes("transactions", "clock")
	p.MaxAge = 0
	p.finds("transactions", doctor.Action, fmt.Sprintf("pid %d holds purge back", pid), fmt.Sprintf("KILL %d,", pid))
	must(0, tx.Rollback())
	p.backlogAndDisk("ANALYZE TABLE outbox")

	p.owner.SetMaxOpenConns(1) // MySQL before 8.0.24 alters our tables only without NO_ZERO_DATE
	p.exec("SET SESSION sql_mode = 'STRICT_ALL_TABLES'", "ALTER TABLE outbox_dead ENGINE = MyISAM")
	p.cure(p.finds("durability", doctor.Action, "MyISAM"), "ALTER TABLE")
	p.exec("DROP INDEX outbox_key ON outbox")
	p.finds("indexes", doctor.Note, "outbox_key of schema version 5 is missing", "migrate up")
	p.exec("REVOKE INSERT, DELETE ON outbox_delivered FROM "+p.role, "DROP INDEX outbox_dead_died ON outbox_dead")
	p.finds("rights", doctor.Action, "cannot write the history")
	p.finds("rights", doctor.Action, "cannot empty the history")
	p.finds("indexes", doctor.Action, "outbox_dead_died is missing")
	must(p.DB.Exec("SET timestamp = UNIX_TIMESTAMP() - 3600"))
	p.finds("clock", doctor.Action, "differ by")
}

func TestMariaDB_Doorbell(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	with, without := onMySQL(t, testenv.MariaDB(t)), onMySQL(t, testenv.StartMariaDB(t, testenv.MySQLConfig{Options: []string{"--skip-log-bin"}}))
	with.Doorbell, without.Doorbell = true, true
	with.passes("doorbell")
	without.finds("doorbell", doctor.Note, "GTIDs", "log_bin")
}

func TestMySQL_Tail(t *testing.T) {
	t.Parallel()
	for _, server := range []*testenv.MySQLServer{testenv.MySQL(t), testenv.MariaDB(t)} {
		p := onMySQL(t, server)
		p.Tail = &sqldoctor.Tail{}
		p.finds("tail", doctor.Action, "REPLICATION SLAVE", "postrider grants --tail")
		p.exec(mysql.TailGrant(p.role))
		// The second examination sees the reader of the first, which is no replica.
		p.passes("tail")
		p.passes("tail", "replication")
	}
}
