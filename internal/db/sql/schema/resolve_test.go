//go:build unix

package schema_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

func TestResolve_SeesTheWrittenTopicOfACopy(t *testing.T) {
	t.Parallel()
	t.Run("postgres", func(t *testing.T) {
		closing(t, openPostgres(t)).resolvesCopies(t, "public", "= ANY($1)",
			"CREATE FUNCTION %s(n bigint) RETURNS text LANGUAGE sql AS 'SELECT type FROM outbox WHERE id = n AND %s IS NULL'",
			`SELECT o.id, row_to_json(o) ->> 'topic' FROM outbox o WHERE o.id ASKED`,
			`SELECT o.id, to_jsonb(o.*) ->> 'topic' FROM ONLY outbox AS o WHERE o.id ASKED`,
			`SELECT id, left(E'\'' || $$'$$, 0) || "topic" FROM "public" . "outbox" WHERE id ASKED`,
			`SELECT o.id, o.type || left(count(*)::text, 0) FROM outbox o WHERE o.id ASKED GROUP BY o.id`)
	})
	t.Run("sqlite", func(t *testing.T) {
		closing(t, openSQLite(t)).resolvesCopies(t, "main", "IN (SELECT value FROM json_each(?))", "",
			"SELECT id, [topic] FROM `main`.OUTBOX WHERE id ASKED",
			"SELECT rowid, type FROM outbox WHERE id ASKED")
	})
	eachMySQL(t, func(t *testing.T, d database) {
		d.resolvesCopies(t, strings.Trim(d.rows(t, "SELECT DATABASE()"), "[]"), "IN (SELECT id FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT PATH '$')) a)",
			"CREATE FUNCTION %s(n bigint) RETURNS text READS SQL DATA RETURN (SELECT type FROM outbox WHERE id = n AND %s IS NULL)",
			"# it's\nSELECT id, CONCAT(LEFT('\\'', 0), `topic`) FROM `HOME`.`outbox` WHERE id ASKED",
			"SELECT id, type FROM outbox FORCE INDEX (PRIMARY) WHERE id ASKED")
	})
}

// resolvesCopies requires that each query returns "größe" for an event of that topic and for its copy.
// function is the format of one that compares a column of the outbox and returns NULL.
func (d database) resolvesCopies(t *testing.T, home, asked, function string, queries ...string) {
	testutil.Must(t, d.migrate(t, outbox.Names{}))
	d.exec(t, "ALTER TABLE outbox ADD COLUMN added integer",
		"INSERT INTO outbox (topic, type) VALUES ('größe', 'größe'), ('"+naming.CopyTopic("größe", "a")+"', 'größe')",
		"CREATE TABLE kinds AS SELECT topic, type AS kind FROM outbox WHERE id = 1",
		"CREATE VIEW built AS SELECT id, type, CASE topic WHEN 'other' THEN type END AS payload FROM outbox")
	store, err := d.store(outbox.Names{})
	testutil.Must(t, err)
	defer store.Close()
	_, err = store.Open(t.Context())
	testutil.Must(t, err)
	resolve := func(query string, id int64) (got string, err error) {
		query = strings.NewReplacer("HOME", home, "ASKED", asked).Replace(query)
		_, err = store.(storeapi.Resolver).Resolve(t.Context(), query, []storeapi.RowID{storeapi.IntID(id)}, func(_ storeapi.RowID, payload []byte) error {
			got += string(payload)
			return nil
		})
		return got, err
	}
	for _, query := range append(queries,
		"SELECT o.id, CASE o.topic WHEN 'größe' THEN o.type END FROM outbox o WHERE o.id ASKED AND o.added IS NULL;",
		"-- it's\nSELECT id, HOME.outbox.TOPIC FROM HOME.outbox WHERE id ASKED AND 'HOME.outbox' LIKE '%.%' -- end",
		"/* first */ with o AS (SELECT * FROM outbox WHERE id ASKED) SELECT id, topic FROM o",
		"WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2) SELECT id, topic FROM outbox JOIN n ON i = id WHERE id ASKED",
		"SELECT a.id, b.topic FROM outbox a, HOME.outbox b WHERE a.id = b.id AND a.id ASKED",
		"SELECT id, kind FROM outbox NATURAL LEFT JOIN kinds WHERE id ASKED",
		"SELECT id, type FROM built WHERE id ASKED",
	) {
		for _, id := range []int64{1, 2} {
			if got, err := resolve(query, id); err != nil || got != "größe" {
				t.Errorf("%s\nrow %d: %q, %v", query, id, got, err)
			}
		}
	}
	d.exec(t, "CREATE VIEW gone AS SELECT id, NULLIF(type, type) AS payload FROM outbox",
		"CREATE VIEW over_gone AS SELECT * FROM gone", "CREATE VIEW over_built AS SELECT * FROM built")
	readsTopic := map[string]bool{
		"payload FROM built": true, "payload FROM over_built": true, "payload FROM gone": false, "payload FROM over_gone": false,
	}
	if function != "" {
		d.exec(t, fmt.Sprintf(function, "by_topic", "topic"), fmt.Sprintf(function, "by_type", "type"))
		readsTopic["by_topic(id) FROM gone"], readsTopic["by_type(id) FROM gone"] = true, false
	}
	for source, refused := range readsTopic {
		query := "SELECT id, " + source + " WHERE id ASKED"
		if _, err := resolve(query, 1); err != nil {
			t.Errorf("%s: an event's tombstone: %v", source, err)
		}
		if _, err := resolve(query, 2); (err != nil) != refused || refused && !strings.Contains(err.Error(), "through a view") {
			t.Errorf("%s: a copy's tombstone: %v", source, err)
		}
	}
	// A relay probes its queries with an id that no row has, and this mark stops a rollout.
	for _, typo := range []string{"SELECT id, tpye FROM outbox", "SELECT id, type FROM otubox", "SELCT id, type FROM outbox"} {
		if _, err := resolve(typo+" WHERE id ASKED", 0); !errclass.IsMisconfigured(err) {
			t.Errorf("%s: %v", typo, err)
		}
	}
}
