//go:build unix

package testenv

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
)

// Password is the password of every role that this package makes.
const Password = "postrider-test"

// PG is a running PostgreSQL server. Its methods may be called from several
// goroutines, those that stop and start it from one at a time.
type PG struct {
	// Version is the major version.
	Version int

	server
	certified
	admin url.URL // superuser's URL of database postgres
	bin   string

	syncReplica bool

	templates sync.Map // by databaseOptions: a function that returns the name of a migrated database
}

// Postgres returns the server that tests share,
// version [DefaultPostgres], or the one that POSTRIDER_TEST_POSTGRES names. It
// runs without fsync. Take a database from it and leave everything else alone.
func Postgres(t testing.TB) *PG {
	t.Helper()
	return PostgresVersion(t, DefaultPostgres())
}

// PostgresVersion is [Postgres] for another major version. The environment's
// server stands only for [DefaultPostgres].
func PostgresVersion(t testing.TB, version int) *PG {
	t.Helper()
	return postgresKind(version).shared(t)
}

// postgresKinds has a *kind[*PG] for each major version.
var postgresKinds sync.Map

func postgresKind(version int) *kind[*PG] {
	name := fmt.Sprint("PostgreSQL ", version)
	k := &kind[*PG]{
		name: name, program: name, given: givenPostgres,
		install: fmt.Sprintf(`run "make deps" ("make soak-deps" for an older version), or install the package postgresql-%d`, version),
		find:    func() (string, error) { return findPostgres(version) },
		make:    func() (*PG, error) { return newPostgres(version, map[string]string{"max_connections": "1000"}) },
	}
	if version == DefaultPostgres() {
		k.env = "POSTRIDER_TEST_POSTGRES"
		k.install += ", or set " + k.env + " to a superuser's URL (a test that stops its server needs a private one all the same)"
	}
	first, _ := postgresKinds.LoadOrStore(version, k)
	return first.(*kind[*PG])
}

func givenPostgres(given string) (*PG, error) {
	u, err := url.Parse(given)
	if err != nil {
		return nil, fmt.Errorf("POSTRIDER_TEST_POSTGRES: %w", err)
	}
	if u.RawQuery == "" { // tests append "&name=value"
		u.RawQuery = "sslmode=prefer"
	}
	pg := &PG{server: server{name: "PostgreSQL"}, admin: *u}
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	conn, err := pgx.Connect(ctx, given)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx) //nolint:errcheck // read only
	var number string
	if err := conn.QueryRow(ctx, `SHOW server_version_num`).Scan(&number); err != nil {
		return nil, err
	}
	n, err := strconv.Atoi(number)
	pg.Version = n / 10000
	return pg, err
}

// Addr is the server's host:port.
func (p *PG) Addr() string { return p.admin.Host }

// Port is the server's port.
func (p *PG) Port() int {
	_, port, _ := net.SplitHostPort(p.admin.Host)
	n, _ := strconv.Atoi(port)
	return n
}

// Admin is the superuser's URL of database postgres.
func (p *PG) Admin() string { return p.admin.String() }

// URL is the URL of database db for user, with [Password]; an empty user means
// the superuser.
func (p *PG) URL(user, db string) string {
	u := p.admin
	u.Path = "/" + db
	if user != "" {
		u.User = url.UserPassword(user, Password)
	}
	return u.String()
}
