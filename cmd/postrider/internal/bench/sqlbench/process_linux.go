package sqlbench

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"
)

// A loopback address does not prove that a server is local: it may lead to a tunnel, a proxy
// or a container. A process id that a server reports may belong to any local process. So a
// process counts only if /proc shows it serving the very connection that asked.

var (
	errNotLocal = errors.New("no process that is visible on this machine serves the connection")
	errHidden   = errors.New("this user may not see the sockets of the server's process")
)

// tick is the unit of the times in /proc.
const tick = 10 * time.Millisecond

// ProcessCPU returns the CPU time of a process and of its children, running or ended.
func ProcessCPU(pid int) (time.Duration, error) {
	parent, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	for range 100 {
		before, err := parent.Stat()
		if err != nil {
			return 0, err
		}
		all, err := procfs.AllProcs()
		if err != nil {
			return 0, err
		}
		var children time.Duration
		for _, p := range all {
			if stat, err := p.Stat(); err == nil && stat.PPID == pid {
				children += cpuOf(stat)
			}
		}
		after, err := parent.Stat()
		if err != nil {
			return 0, err
		}
		// The time of a child that ended meanwhile has moved to the parent, and may be in both sums.
		if after.CUTime == before.CUTime && after.CSTime == before.CSTime {
			return cpuOf(after) + children, nil
		}
	}
	return 0, fmt.Errorf("the children of process %d end too often to be counted", pid)
}

func cpuOf(s procfs.ProcStat) time.Duration {
	return (time.Duration(s.UTime+s.STime) + time.Duration(s.CUTime+s.CSTime)) * tick
}

// A backend is what PostgreSQL says about the process of a connection.
type backend struct {
	pid        int
	database   string
	clientPort int     // 0 on a Unix socket
	ageSeconds float64 // by the server's clock
}

func postgresProcess(ctx context.Context, conn *sql.Conn) (int, error) {
	b, err := askBackend(ctx, conn)
	if err != nil {
		return 0, err
	}
	return b.postmaster()
}

func askBackend(ctx context.Context, conn *sql.Conn) (b backend, err error) {
	err = conn.QueryRowContext(ctx, `
		SELECT pid, datname::text, coalesce(inet_client_port(), 0), extract(epoch FROM clock_timestamp() - backend_start)::float8
		FROM pg_stat_activity WHERE pid = pg_backend_pid()`).Scan(&b.pid, &b.database, &b.clientPort, &b.ageSeconds)
	return b, err
}

// postmaster returns the parent of the local process that has the backend's id, title and
// age. Every user may read these.
func (b backend) postmaster() (int, error) {
	p, err := procfs.NewProc(b.pid)
	if err != nil {
		return 0, errNotLocal
	}
	stat, statErr := p.Stat()
	started, startErr := stat.StartTime()
	words, titleErr := p.CmdLine()
	if errors.Join(statErr, startErr, titleErr) != nil {
		return 0, errNotLocal
	}
	client := "[local]"
	if b.clientPort != 0 {
		client = fmt.Sprintf("(%d)", b.clientPort)
	}
	// A title reads "postgres: user database host(port) activity".
	title := strings.Join(words, " ")
	if !strings.HasPrefix(title, "postgres: ") || !strings.Contains(title, " "+b.database+" ") || !strings.Contains(title, client) {
		return 0, errNotLocal
	}
	// The kernel gives its boot time in whole seconds, and the answer took some time to arrive.
	const toleranceSeconds = 10
	if age := float64(time.Now().UnixMilli())/1000 - started; math.Abs(age-b.ageSeconds) > toleranceSeconds {
		return 0, errNotLocal
	}
	return stat.PPID, nil
}

// A session is what MySQL or MariaDB says about a connection.
type session struct {
	hostname               string
	serverPort, clientPort uint64
}

func mysqlProcess(ctx context.Context, conn *sql.Conn) (int, error) {
	s, err := askSession(ctx, conn)
	if err != nil {
		return 0, err
	}
	return s.server()
}

func askSession(ctx context.Context, conn *sql.Conn) (s session, err error) {
	var client string
	err = conn.QueryRowContext(ctx, "SELECT @@hostname, @@port, host FROM information_schema.processlist WHERE id = CONNECTION_ID()").
		Scan(&s.hostname, &s.serverPort, &client)
	if err != nil {
		return s, err
	}
	// An IPv6 address comes without brackets, so the port follows the last colon.
	if s.clientPort, err = strconv.ParseUint(client[strings.LastIndexByte(client, ':')+1:], 10, 16); err != nil {
		return s, errors.New("only a TCP connection identifies the server's process")
	}
	return s, nil
}

// server returns the local process that holds the server's end of the session. Seeing the
// sockets of a process takes root, or its own user.
func (s session) server() (int, error) {
	if name, err := os.Hostname(); err != nil || name != s.hostname {
		return 0, errNotLocal
	}
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, err
	}
	// A kernel may lack either family.
	v4, _ := proc.NetTCP()  //nolint:staticcheck // read once, so not worth a netlink library
	v6, _ := proc.NetTCP6() //nolint:staticcheck // as above
	var sockets []string
	for _, line := range slices.Concat(v4, v6) {
		if line.LocalPort == s.serverPort && line.RemPort == s.clientPort && line.Inode != 0 {
			sockets = append(sockets, fmt.Sprintf("socket:[%d]", line.Inode))
		}
	}
	all, err := proc.AllProcs()
	if err != nil {
		return 0, err
	}
	reason := errNotLocal
	for _, p := range all {
		if name, _ := p.Comm(); name != "mysqld" && name != "mariadbd" {
			continue
		}
		files, err := p.FileDescriptorTargets()
		// A target that this user may not read is empty.
		if len(sockets) > 0 && (errors.Is(err, os.ErrPermission) || err == nil && strings.Join(files, "") == "") {
			reason = errHidden
		}
		if slices.ContainsFunc(files, func(file string) bool { return slices.Contains(sockets, file) }) {
			return p.PID, nil
		}
	}
	return 0, reason
}
