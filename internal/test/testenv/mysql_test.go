//go:build unix

package testenv

import (
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
)

func TestStartMariaDB_KeepsItsDataOverCrashes(t *testing.T) {
	t.Parallel()
	keepsData(t, StartMariaDB(t, MySQLConfig{Options: []string{"--sql-mode=ANSI"}}))
}

func TestStartMySQL_KeepsItsDataOverCrashes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	keepsData(t, StartMySQL(t, MySQLConfig{Options: []string{"--sql-mode=ANSI"}}))
}

func keepsData(t *testing.T, s *MySQLServer) {
	t.Helper()
	s.Exec(t, `CREATE DATABASE d; CREATE TABLE "d"."t" (n int PRIMARY KEY); INSERT INTO d.t VALUES (1)`)
	s.Kill()
	s.Start()
	s.Exec(t, "INSERT INTO d.t VALUES (2)")
	s.Restart()
	s.Exec(t, "INSERT INTO d.t SELECT count(*) + 1 FROM d.t HAVING count(*) = 2")
	if err := s.execute("INSERT INTO d.t VALUES (3)"); err == nil {
		t.Error("rows are missing after the crash")
	}
}
