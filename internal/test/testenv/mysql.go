//go:build unix

package testenv

import (
	"context"
	"fmt"
	"net/url"
	"testing"
)

// MySQLServer is a running MariaDB or MySQL server. Its methods may be called from
// several goroutines, those that stop and start it from one at a time.
type MySQLServer struct {
	server
	admin url.URL // the superuser's URL, without a database
	ca    *authority
}

// MariaDB returns the MariaDB server that tests share, or
// the one that POSTRIDER_TEST_MARIADB names. Take a database from it and leave
// everything else alone.
func MariaDB(t testing.TB) *MySQLServer {
	t.Helper()
	return mariadb.servers.shared(t)
}

// MySQL is [MariaDB] for MySQL, and POSTRIDER_TEST_MYSQL.
func MySQL(t testing.TB) *MySQLServer {
	t.Helper()
	return mysql8.servers.shared(t)
}

// withServers completes k. env names a server to share, and install says how to get the program.
func (k *mysqlKind) withServers(env, install string) *mysqlKind {
	k.servers = &kind[*MySQLServer]{
		name: k.name, program: k.name, env: env, find: k.find,
		install: install + ", or set " + env + " to a superuser's URL (a test that stops its server needs a private one all the same)",
		make:    func() (*MySQLServer, error) { return k.new([]string{"--max-connections=1000"}) },
		given: func(given string) (*MySQLServer, error) {
			u, err := url.Parse(given)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", env, err)
			}
			u.Path = "/"
			return &MySQLServer{server: server{name: k.name}, admin: *u}, nil
		},
	}
	return k
}

// MySQLConfig describes a private server.
type MySQLConfig struct {
	// Options are added to the command line, as "--name=value", and win
	// over this package's.
	Options []string
	// TLS gives the server a certificate for 127.0.0.1, signed by that in
	// [MySQLServer.CAFile]. It takes connections without TLS all the same.
	TLS bool
}

// StartMariaDB starts a server for this test alone; it is gone after the test. It
// runs without syncing its files: what a killed process has written is the
// system's and survives it.
func StartMariaDB(t testing.TB, cfg MySQLConfig) *MySQLServer {
	t.Helper()
	return mariadb.startPrivate(t, cfg)
}

// StartMySQL is [StartMariaDB] for MySQL.
func StartMySQL(t testing.TB, cfg MySQLConfig) *MySQLServer {
	t.Helper()
	return mysql8.startPrivate(t, cfg)
}

// StartUnsupportedMySQL starts a private MySQL 5.7, which Postrider refuses.
func StartUnsupportedMySQL(t testing.TB) *MySQLServer {
	t.Helper()
	return mysqlOfVersion("5.7.20").startPrivate(t, MySQLConfig{})
}

func (k *mysqlKind) startPrivate(t testing.TB, cfg MySQLConfig) *MySQLServer {
	t.Helper()
	k.servers.need(t)
	s, err := k.new(cfg.Options)
	if err == nil && cfg.TLS {
		if s.ca, err = newAuthority(s.proc.dir); err == nil {
			s.proc.args = append(s.proc.args, "--ssl-ca="+s.ca.file("ca.pem"),
				"--ssl-cert="+s.ca.file("server.pem"), "--ssl-key="+s.ca.file("server-key.pem"))
		}
	}
	return k.servers.private(t, s, err)
}

// CAFile is the certificate by which clients know a server with TLS.
func (s *MySQLServer) CAFile() string { return s.ca.file("ca.pem") }

// ClientCert returns the PEM files of a certificate and a key that a server with TLS accepts.
func (s *MySQLServer) ClientCert() (cert, key string) { return certified{s.ca}.ClientCert() }

// Addr is the server's host:port.
func (s *MySQLServer) Addr() string { return s.admin.Host }

// URL is the URL of database db for user, with [Password]; an empty user means the
// superuser.
func (s *MySQLServer) URL(user, db string) string {
	u := s.admin
	u.Path = "/" + db
	if user != "" {
		u.User = url.UserPassword(user, Password)
	}
	return u.String()
}

// Database makes a database for this test and returns the superuser's URL of it.
// It is dropped after the test.
func (s *MySQLServer) Database(t testing.TB) string {
	t.Helper()
	name := "test_" + unique()
	s.Exec(t, "CREATE DATABASE "+name)
	t.Cleanup(func() {
		if s.proc != nil && s.proc.pid == 0 {
			return // a private server that the test left down
		}
		if err := s.execute("SET lock_wait_timeout = 30; DROP DATABASE " + name); err != nil {
			t.Logf("database %s stays: %v", name, err)
		}
	})
	return s.URL("", name)
}

// User makes a user with [Password] and without rights, and returns its name,
// which is unique. It is dropped after the test.
func (s *MySQLServer) User(t testing.TB) string {
	t.Helper()
	name := "user_" + unique()
	s.Exec(t, fmt.Sprintf("CREATE USER '%s'@'%%' IDENTIFIED BY '%s'", name, Password))
	t.Cleanup(func() {
		if s.proc == nil || s.proc.pid != 0 {
			_ = s.execute("DROP USER " + name)
		}
	})
	return name
}

// Exec runs SQL, one or more statements without arguments, as the superuser on a
// connection of its own.
func (s *MySQLServer) Exec(t testing.TB, sql string) {
	t.Helper()
	if err := s.execute(sql); err != nil {
		t.Fatalf("run %.80q: %v", sql, err)
	}
}

func (s *MySQLServer) execute(text string) error {
	db, err := s.connect()
	if err != nil {
		return err
	}
	defer db.Close() //nolint:errcheck // the answer has come
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	_, err = db.ExecContext(ctx, text)
	return err
}
