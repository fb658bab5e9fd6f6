package outbox

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"strings"
)

// Publication is what PostgreSQL needs ahead so that a relay can tail the log of
// an outbox (read: tail). It keeps no log and costs nothing while nobody reads it.
//
// It publishes inserts only: under one that publishes more, UPDATE and DELETE fail
// on a table without a replica identity. Rows of a partitioned table come under
// the name of its root, so that partitions may come and go.
type Publication struct {
	// Name consists of a-z, 0-9 and _, and needs no quotes.
	Name string
	// Schema and Table are the outbox.
	Schema, Table string
}

// Publication returns the publication of this outbox, or, unless adopted is empty,
// that of the existing table of this name beside it. It is called
// postrider_<prefix>. Since publications have no schema, a hash of schema and prefix
// follows where the schema is not public or the prefix needs quotes.
func (n Names) Publication(adopted string) Publication {
	n = n.WithDefaults(Postgres)
	name := strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || '0' <= r && r <= '9' {
			return r
		}
		return '_'
	}, n.Prefix)
	if name != n.Prefix || n.Schema != "public" {
		sum := sha256.Sum256([]byte(n.Schema + "\x00" + n.Prefix))
		name = fmt.Sprintf("%.40s_%x", name, sum[:6])
	}
	return Publication{Name: "postrider_" + name, Schema: n.Schema, Table: cmp.Or(adopted, n.Table)}
}

// selectPublicationProblem goes through to_jsonb for the columns that PostgreSQL 14 lacks.
const selectPublicationProblem = `SELECT CASE
        WHEN p.oid IS NULL THEN 'does not exist'
        WHEN r.oid IS NULL THEN 'does not name the outbox'
        WHEN NOT p.pubinsert THEN 'does not publish inserts'
        WHEN p.pubupdate OR p.pubdelete OR p.pubtruncate THEN 'publishes more than inserts'
        WHEN NOT p.pubviaroot THEN 'does not publish via the partition root'
        WHEN coalesce(to_jsonb(r) ->> 'prqual', to_jsonb(r) ->> 'prattrs') IS NOT NULL THEN 'leaves rows or columns out'
        ELSE '' END
    FROM (SELECT) one LEFT JOIN pg_catalog.pg_publication p ON p.pubname = '%s'
        LEFT JOIN pg_catalog.pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = to_regclass($name$%s$name$)`

// ProblemSQL is a query of the catalog for one text: empty if the publication is as
// [Publication.CreateSQL] makes it, else what is wrong, such as "does not exist".
func (p Publication) ProblemSQL() string {
	return fmt.Sprintf(selectPublicationProblem, p.Name, p.table())
}

const createPublication = `DO $postrider$ BEGIN
    IF (%s) <> ''
    THEN
        SET LOCAL lock_timeout = '3s';
        %s;
        CREATE PUBLICATION %s FOR TABLE %s WITH (publish = 'insert', publish_via_partition_root = true);
    END IF;
END $postrider$`

// CreateSQL is one statement that makes the publication, replaces one that has a
// problem, and leaves one alone that has none. It needs the table's owner and CREATE
// on the database, works at any wal_level, and takes no lock that a writer waits for.
func (p Publication) CreateSQL() string {
	return fmt.Sprintf(createPublication, p.ProblemSQL(), p.DropSQL(), p.Name, p.table())
}

// DropSQL is the statement that removes the publication, if it exists.
func (p Publication) DropSQL() string { return "DROP PUBLICATION IF EXISTS " + p.Name }

func (p Publication) table() string { return Postgres.quote(p.Schema) + "." + Postgres.quote(p.Table) }

const publicationFile = `-- Lets relays tail the log. This migration has no number of its own: run it at any
-- time after those of the tables.
-- +goose Up
-- +goose StatementBegin
%s;
-- +goose StatementEnd

-- +goose Down
%s;
`

// Print writes the publication as a migration that follows those of [Print]: tail.sql,
// which goose and Atlas want a number for, or Flyway's repeatable R__tail.sql.
func (p Publication) Print(w io.Writer, f Format) error {
	t, err := parseTemplate("tail.sql", fmt.Sprintf(publicationFile, p.CreateSQL(), p.DropSQL()))
	if err != nil {
		return err
	}
	file, body, err := newPrinter(f, Postgres, Names{}).render(t)
	if err != nil {
		return err
	}
	if f == FormatFlyway {
		file = "R__tail.sql"
	}
	if _, err := io.WriteString(w, "\n-- file: "+file+"\n"+body); err != nil {
		return fmt.Errorf("print migration %s: %w", file, err)
	}
	return nil
}
