package sqlbench

import (
	"database/sql"
	"errors"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/prometheus/procfs"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// pidOf reads the id of a test server's main process, which lies beside its log.
func pidOf(t *testing.T, logFile string) int {
	t.Helper()
	if logFile == "" {
		tier.Missing(t, "a local server", "unset POSTRIDER_TEST_POSTGRES and POSTRIDER_TEST_MARIADB")
	}
	text, err := os.ReadFile(filepath.Join(filepath.Dir(logFile), "pid"))
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	return pid
}

func TestPostgresProcess_IsOnlyTheOneThatServesTheConnection(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	want := pidOf(t, pg.LogFile())
	db, err := sql.Open("pgx", pg.Database(t))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	conn, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got, err := postgresProcess(t.Context(), conn); got != want || err != nil {
		t.Fatalf("process %d, %v; want %d", got, err, want)
	}
	own, err := askBackend(t.Context(), conn)
	if err != nil {
		t.Fatal(err)
	}
	// A server elsewhere may report any of these.
	for name, change := range map[string]func(*backend){
		"no such process":   func(b *backend) { b.pid = 1 << 30 },
		"another program":   func(b *backend) { b.pid = os.Getpid() },
		"another database":  func(b *backend) { b.database = "other" },
		"another client":    func(b *backend) { b.clientPort++ },
		"a Unix socket":     func(b *backend) { b.clientPort = 0 },
		"an older instance": func(b *backend) { b.ageSeconds += 3600 },
	} {
		b := own
		change(&b)
		if got, err := b.postmaster(); !errors.Is(err, errNotLocal) {
			t.Errorf("%s: process %d, %v", name, got, err)
		}
	}
}

func TestMySQLProcess_IsOnlyTheOneThatServesTheConnection(t *testing.T) {
	t.Parallel()
	my := testenv.MariaDB(t)
	want := pidOf(t, my.LogFile())
	u, err := url.Parse(my.Database(t))
	if err != nil {
		t.Fatal(err)
	}
	db, err := sql.Open("mysql", u.User.String()+"@tcp("+u.Host+")"+u.Path)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	conn, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	own, err := askSession(t.Context(), conn)
	if err != nil {
		t.Fatal(err)
	}
	got, err := own.server()
	if errors.Is(err, errHidden) {
		tier.Missing(t, "access to the server's process", err.Error())
	}
	if got != want || err != nil {
		t.Fatalf("process %d, %v; want %d", got, err, want)
	}
	for name, change := range map[string]func(*session){
		"another host":     func(s *session) { s.hostname += "-other" },
		"another client":   func(s *session) { s.clientPort = 1 },
		"the client's end": func(s *session) { s.serverPort, s.clientPort = s.clientPort, s.serverPort },
	} {
		s := own
		change(&s)
		if got, err := s.server(); err == nil {
			t.Errorf("%s: process %d", name, got)
		}
	}
}

// PostgreSQL does its work in children, which end with their connections.
func TestProcessCPU_CountsRunningAndEndedChildren(t *testing.T) {
	t.Parallel()
	shell := exec.CommandContext(t.Context(), "sh", "-c",
		`(i=0; while [ $i -lt 50000 ]; do i=$((i+1)); done; echo; read -r _); echo; read -r _`)
	in, inErr := shell.StdinPipe()
	out, outErr := shell.StdoutPipe()
	if err := errors.Join(inErr, outErr, shell.Start()); err != nil {
		t.Fatal(err)
	}
	for _, child := range []string{"running", "ended"} {
		if _, err := out.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		p, err := procfs.NewProc(shell.Process.Pid)
		if err != nil {
			t.Fatal(err)
		}
		own, statErr := p.Stat()
		all, cpuErr := ProcessCPU(p.PID)
		_, writeErr := in.Write([]byte("\n"))
		if err := errors.Join(statErr, cpuErr, writeErr); err != nil {
			t.Fatal(err)
		}
		if all.Seconds() <= own.CPUTime() {
			t.Errorf("%v with a child that is %s, %v s without it", all, child, own.CPUTime())
		}
	}
	if err := shell.Wait(); err != nil {
		t.Error(err)
	}
}
