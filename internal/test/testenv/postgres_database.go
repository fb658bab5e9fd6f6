//go:build unix

package testenv

import (
	"crypto/rand"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/postrider/postrider/outbox"
)

// DatabaseOption changes how [PG.Database] makes a database.
type DatabaseOption func(*databaseOptions)

type databaseOptions struct {
	encoding, owner string
	migrated        bool
	names           outbox.Names
}

// Encoding makes the database with this encoding, "LATIN1" for example, and
// locale C. Default UTF8.
func Encoding(name string) DatabaseOption {
	return func(o *databaseOptions) { o.encoding = name }
}

// Owner makes this role, which must exist, the database's owner. Default the
// superuser.
func Owner(role string) DatabaseOption {
	return func(o *databaseOptions) { o.owner = role }
}

// Migrated gives the database the tables of an outbox with these names, which the superuser
// owns. The server copies them from a template, which costs a fraction of a migration. Tables
// have the same OIDs in all copies, so a query of pg_locks must name its database.
func Migrated(names outbox.Names) DatabaseOption {
	return func(o *databaseOptions) { o.migrated, o.names = true, names.WithDefaults(outbox.Postgres) }
}

// Database makes a database for this test and returns the superuser's URL of
// it. It is dropped after the test, whoever is still connected.
func (p *PG) Database(t testing.TB, options ...DatabaseOption) string {
	t.Helper()
	o := databaseOptions{encoding: "UTF8"}
	for _, option := range options {
		option(&o)
	}
	name := "test_" + unique()
	create := p.createDatabase
	if o.migrated && p.proc != nil { // A template would stay behind on the environment's server.
		create = p.copyDatabase
	}
	if err := create(name, o); err != nil {
		t.Fatalf("create a database: %v", err)
	}
	t.Cleanup(func() {
		if p.proc != nil && p.proc.pid == 0 {
			return // a private server that the test left down
		}
		if err := execute(p.Admin(), "DROP DATABASE "+name+" WITH (FORCE)"); err != nil {
			t.Logf("database %s stays: %v", name, err)
		}
	})
	return p.URL("", name)
}

// fromTemplate creates a database from a template without connections.
func (p *PG) fromTemplate(name, template string, o databaseOptions) error {
	sql := fmt.Sprintf(`CREATE DATABASE %s TEMPLATE %s ENCODING '%s' LC_COLLATE 'C' LC_CTYPE 'C'`, name, template, o.encoding)
	if o.owner != "" {
		sql += " OWNER " + quote(o.owner)
	}
	if p.proc != nil && p.Version >= 15 { // Without fsync, a checkpoint costs less than logging each page.
		sql += " STRATEGY FILE_COPY"
	}
	return execute(p.Admin(), sql)
}

func (p *PG) createDatabase(name string, o databaseOptions) error {
	if err := p.fromTemplate(name, "template0", o); err != nil || !o.migrated {
		return err
	}
	var script strings.Builder
	fmt.Fprintf(&script, "CREATE SCHEMA IF NOT EXISTS %s;\n", quote(o.names.Schema))
	if err := outbox.Print(&script, outbox.FormatSQL, outbox.Postgres, o.names, outbox.MigrationOptions{}); err != nil {
		return err
	}
	return execute(p.URL("", name), script.String())
}

// copyDatabase copies the server's template for these options, which the first caller creates.
func (p *PG) copyDatabase(name string, o databaseOptions) error {
	once, _ := p.templates.LoadOrStore(o, sync.OnceValues(func() (string, error) {
		template := "template_" + unique()
		return template, p.createDatabase(template, o)
	}))
	template, err := once.(func() (string, error))()
	if err != nil {
		return err
	}
	return p.fromTemplate(name, template, o)
}

// Role makes a role with [Password] and the given attributes ("LOGIN" if
// none), and returns its name, which is unique. It is not dropped before the
// server ends: it may own things.
func (p *PG) Role(t testing.TB, attributes string) string {
	t.Helper()
	if attributes == "" {
		attributes = "LOGIN"
	}
	name := "role_" + unique()
	p.Exec(t, p.Admin(), fmt.Sprintf(`CREATE ROLE %s PASSWORD '%s' %s`, name, Password, attributes))
	return name
}

// As returns databaseURL for another user, who has [Password].
func As(t testing.TB, databaseURL, user string) string {
	t.Helper()
	u, err := url.Parse(databaseURL)
	if err != nil {
		t.Fatalf("database URL: %v", err)
	}
	u.User = url.UserPassword(user, Password)
	return u.String()
}

func unique() string { return strings.ToLower(rand.Text()[:12]) }

func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }
