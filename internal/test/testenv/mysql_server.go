//go:build unix

package testenv

import (
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/db/mysql/mysqlurl"
)

// mysqlKind is what tells MariaDB and MySQL apart here.
type mysqlKind struct {
	name    string
	servers *kind[*MySQLServer]
	find    func() (string, error)
	// initialise is the command that fills an empty data folder.
	initialise func(bin, data string) ([]string, error)
	options    []string
}

var mariadb = (&mysqlKind{
	name: "MariaDB",
	find: func() (string, error) { return findBinary("mariadbd") },
	initialise: func(_, data string) ([]string, error) {
		script, err := findBinary("mariadb-install-db")
		return []string{
			script, "--no-defaults", "--datadir=" + data, "--skip-test-db", "--auth-root-authentication-method=normal",
			"--innodb-log-file-size=16M",
		}, err
	},
	options: []string{"--innodb-log-file-size=16M"},
}).withServers("POSTRIDER_TEST_MARIADB", `run "make deps", or install the package mariadb-server`)

var mysql8 = mysqlOfVersion(MySQLVersion())

func mysqlOfVersion(version string) *mysqlKind {
	// "loose" lets the versions that do not know an option start.
	redo := []string{"--loose-innodb-redo-log-capacity=64M"}
	if strings.HasPrefix(version, "5.") || strings.HasPrefix(version, "8.0.") {
		redo = append(redo, "--innodb-log-file-size=32M")
	}
	k := &mysqlKind{
		name: "MySQL " + version,
		find: func() (string, error) { return findMySQL(version) },
		initialise: func(bin, data string) ([]string, error) {
			return slices.Concat([]string{bin, "--no-defaults", "--initialize-insecure", "--datadir=" + data}, redo,
				[]string{"--loose-innodb-redo-log-capacity=16M"}), nil
		},
		options: append(redo, "--loose-mysqlx=0", "--innodb-doublewrite=OFF", "--performance-schema=OFF"),
	}
	return k.withServers("POSTRIDER_TEST_MYSQL", `run "make deps" ("make soak-deps" for an older version)`)
}

// findMySQL looks for what "make deps" put into the cache. A mysqld on the PATH
// is MariaDB's on many systems.
func findMySQL(version string) (string, error) {
	file := inCache("mysql-server", version, "bin", "mysqld")
	if _, err := os.Stat(file); err == nil {
		return file, nil
	}
	return "", fmt.Errorf("no MySQL %s in the cache", version)
}

// new makes a server on a free port. Each has a copy of one fresh data folder:
// filling one takes seconds.
func (k *mysqlKind) new(options []string) (*MySQLServer, error) {
	bin, err := k.find()
	if err != nil {
		return nil, err
	}
	template, err := artifact("template-"+strings.ReplaceAll(k.name, " ", "-"), func(dir string) error { return k.fill(bin, dir) })
	if err != nil {
		return nil, err
	}
	dir, err := newDir("mysql")
	if err != nil {
		return nil, err
	}
	if err := copyFolder(filepath.Join(template, "data"), filepath.Join(dir, "data")); err != nil {
		return nil, err
	}
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	// One of its own: a server removes at its start what another has in a shared one,
	// which then crashes.
	temporary := filepath.Join(dir, "tmp")
	who, err := serverAccount()
	if err != nil {
		return nil, err
	}
	if err := errors.Join(os.Mkdir(temporary, 0o700), who.own(temporary)); err != nil {
		return nil, err
	}
	// Run at each start, before the first connection is taken.
	users := fmt.Sprintf("CREATE USER IF NOT EXISTS 'admin'@'%%' IDENTIFIED BY '%s';\nGRANT ALL ON *.* TO 'admin'@'%%' WITH GRANT OPTION;\n", Password)
	if err := writeFile(filepath.Join(dir, "users.sql"), users, 0o600); err != nil {
		return nil, err
	}
	args := []string{
		bin, "--no-defaults", "--datadir=" + filepath.Join(dir, "data"), "--port=" + fmt.Sprint(port), "--bind-address=127.0.0.1",
		"--socket=" + filepath.Join(dir, "s"), "--pid-file=" + filepath.Join(dir, "own-pid"), "--init-file=" + filepath.Join(dir, "users.sql"),
		"--skip-name-resolve", "--server-id=1", "--tmpdir=" + temporary, "--log-bin=binlog", "--binlog-format=ROW", "--sync-binlog=0",
		"--innodb-flush-log-at-trx-commit=2", "--innodb-flush-method=nosync", "--innodb-use-native-aio=0",
		"--innodb-buffer-pool-size=64M", "--max-connections=300", "--max-allowed-packet=64M",
	}
	if k.name != "MariaDB" { // older builds do not find their error messages and plugins by themselves
		args = append(args, "--lc-messages-dir="+filepath.Join(filepath.Dir(bin), "..", "share", "mysql"),
			"--plugin-dir="+filepath.Join(filepath.Dir(bin), "..", "lib", "plugin"))
	}
	s := &MySQLServer{admin: url.URL{Scheme: "mysql", User: url.UserPassword("admin", Password), Host: loopback(port), Path: "/"}}
	s.server = server{
		name: k.name, proc: &process{dir: dir, args: slices.Concat(args, k.options, options)},
		ready: func() error { return s.execute("DO 0") },
		quit:  syscall.SIGTERM, last: syscall.SIGKILL,
	}
	return s, nil
}

func (k *mysqlKind) fill(bin, dir string) error {
	who, err := serverAccount()
	if err != nil {
		return err
	}
	data := filepath.Join(dir, "data")
	if err := errors.Join(os.Mkdir(data, 0o700), who.own(data)); err != nil {
		return err
	}
	args, err := k.initialise(bin, data)
	if err != nil {
		return err
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = dir
	// TMPDIR for the reason in new: test binaries fill their folders at the same time.
	cmd.Env = []string{"PATH=/usr/bin:/bin:/usr/sbin", "LC_ALL=C", "TZ=UTC", "HOME=" + dir, "TMPDIR=" + dir}
	detach(cmd, who)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("fill a data folder of %s: %w\n%s", k.name, err, out)
	}
	// MySQL keeps its server_uuid there, which the copies must not share.
	return os.RemoveAll(filepath.Join(data, "auto.cnf"))
}

// connect returns a pool of the superuser, which connects when it is used.
func (s *MySQLServer) connect() (*sql.DB, error) {
	cfg := mysql.NewConfig()
	cfg.Net, cfg.Addr, cfg.User = "tcp", s.admin.Host, s.admin.User.Username()
	cfg.Passwd, _ = s.admin.User.Password()
	cfg.MultiStatements, cfg.Logger = true, quiet{}
	if err := (mysqlurl.Session{}).Apply(cfg); err != nil { // a test may have changed the server's defaults
		return nil, err
	}
	connector, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, err
	}
	return sql.OpenDB(connector), nil
}

// quiet keeps the driver from logging that a server is not up yet.
type quiet struct{}

func (quiet) Print(...any) {}
