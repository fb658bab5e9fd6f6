package adopted

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/store/adopted/internal/query"
)

// passes are the two ways to send what is due and settle it. They return how many
// events that were.
var passes = map[string]func(*testing.T, *Store) (int, error){
	spec.ClaimLanes: func(t *testing.T, s *Store) (int, error) {
		rows := fetch(t, s, storeapi.FetchQuery{}).Rows
		_, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refs(rows)})
		return len(rows), err
	},
	spec.ClaimCompeting: func(t *testing.T, s *Store) (int, error) {
		claimed, err := s.Compete(t.Context(), storeapi.ClaimQuery{Rows: 100}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
			return storeapi.Settlement{Delivered: refs(rows)}
		})
		return claimed.Rows, err
	},
}

func TestSettle_AUUIDOfAnySpellingIsSentOnce(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d *database) {
		typ, ids := "varchar(50)", []string{`'0190c8E2-aBcD-7000-8000-000000000001'`, `'0190-c8e2-abcd-7000-8000-0000-0000-0002'`}
		switch d.dialect {
		case outbox.MySQL:
			typ += " CHARACTER SET ascii COLLATE ascii_bin"
		case outbox.SQLite: // as a driver writes a []byte
			ids = append(ids, `CAST('0190c8e2-abcd-7000-8000-000000000003' AS BLOB)`)
		}
		d.create(t, "events", `CREATE TABLE %s (id `+typ+` PRIMARY KEY, payload text, sent int)`, "SELECT, UPDATE, DELETE")
		for claim, pass := range passes {
			for _, sent := range []Sent{plainMapping.Sent, {As: SentDelete}} {
				d.exec(t, "DELETE FROM "+d.table("events"))
				for i, id := range ids { // a large payload is read by the id
					d.exec(t, "INSERT INTO "+d.table("events")+" (id, payload) VALUES ("+id+", $1)", strings.Repeat("x", 2*i*query.InlineBytes))
				}
				s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", Sent: sent}})
				for _, want := range []int{len(ids), 0} {
					if n, err := pass(t, s); n != want || err != nil {
						t.Errorf("%s, %s: %d sent, want %d, %v", claim, sent.As, n, want, err)
					}
				}
				_ = s.Close() // only to free its connections
			}
		}
	})
}

func TestSettle_PartitionedTablesWithCompositeKeys(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for d, rest := range map[*database]string{
		migratedPostgres(t): "at timestamptz, PRIMARY KEY (id, at)) PARTITION BY RANGE (at); CREATE TABLE rest PARTITION OF %s DEFAULT",
		newMariaDB(t): `at datetime(6), PRIMARY KEY (id, at)) PARTITION BY RANGE COLUMNS (at)
			(PARTITION early VALUES LESS THAN ('2020-01-03'), PARTITION rest VALUES LESS THAN (MAXVALUE))`,
	} {
		for typ, id := range map[string]string{"bigint": "%d", "varchar(36)": "'0190C8E2-0000-7000-8000-%012d'"} {
			d.create(t, "events", "DROP TABLE IF EXISTS %s; CREATE TABLE %s (id "+typ+", payload text, sent int, "+rest, "SELECT, UPDATE, DELETE")
			for _, sent := range []Sent{plainMapping.Sent, {As: SentDelete}} {
				s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "at", Sent: sent}})
				for claim, pass := range passes {
					d.exec(t, "DELETE FROM "+d.table("events"))
					for n := range 4 { // the first id stands twice, and is sent twice
						d.exec(t, fmt.Sprintf("INSERT INTO %s VALUES ("+id+", 'p', 0, '2020-01-0%d 12:00:00.123456')", d.table("events"), n%3+1, n+1))
					}
					for _, want := range []int{3, 1, 0} {
						if n, err := pass(t, s); n != want || err != nil {
							t.Errorf("%s, %s, %s, %s: %d sent, want %d, %v", d.dialect, typ, sent.As, claim, n, want, err)
						}
					}
				}
				_ = s.Close() // only to free its connections
			}
		}
	}
}

func TestSettle_NoTriggerMakesAnEventGoOutForEver(t *testing.T) {
	t.Parallel()
	const (
		before   = "TRIGGER f BEFORE UPDATE ON %s FOR EACH ROW WHEN (OLD.id = 2)"
		atCommit = "CONSTRAINT TRIGGER f AFTER UPDATE ON %s INITIALLY DEFERRED FOR EACH ROW WHEN (OLD.id = 2 AND NEW.sent = 1)"
	)
	d := migratedPostgres(t)
	for name, c := range map[string]struct{ trigger, body, only string }{
		"skips":             {trigger: before, body: "RETURN NULL"},
		"undoes":            {trigger: before, body: "RETURN OLD"},
		"moves the time":    {trigger: before, body: "OLD.created_at := clock_timestamp(); RETURN OLD"},
		"has its own code":  {trigger: before, body: "RAISE SQLSTATE 'U0001'"},
		"undoes at commit":  {trigger: atCommit, body: "UPDATE %s SET sent = 0 WHERE id = 2; RETURN NULL"},
		"refuses at commit": {trigger: atCommit, body: "RAISE 'no'"},
		"keeps the row":     {trigger: strings.Replace(before, "UPDATE", "DELETE", 1), body: "RETURN NULL"},
		// With lanes the relay repeats the settlement, not the sending, until the right is there.
		"lacks a right": {trigger: before, body: "PERFORM FROM pg_authid; RETURN NEW", only: spec.ClaimCompeting},
	} {
		for claim, pass := range passes {
			if c.only != "" && c.only != claim {
				continue
			}
			t.Run(name+", "+claim, func(t *testing.T) {
				table, m := name+" "+claim, plainMapping
				if m.CreatedAt = "created_at"; strings.Contains(c.trigger, "DELETE") {
					m.Sent = Sent{As: SentDelete}
				}
				d.create(t, table, plain+"; CREATE FUNCTION %s() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN "+c.body+"; END $$; CREATE "+
					c.trigger+" EXECUTE FUNCTION %s()", "SELECT, UPDATE, DELETE")
				d.insert(t, table, 3)
				s := d.open(t, Config{Table: table, Mapping: m})
				if n, err := pass(t, s); n != 3 || !strings.Contains(fmt.Sprint(err), "row 2 was sent") {
					t.Errorf("%d sent, %v", n, err)
				}
				if _, err := s.Keep(t.Context()); err != nil {
					t.Error(err)
				}
				if n, err := pass(t, s); n != 0 || err != nil {
					t.Errorf("%d sent again, %v", n, err)
				}
			})
		}
	}
}

// A table that a relay has emptied is not one whose application deletes its events.
func TestOpen_ATableThatCompetingClaimsEmptiedIsServedAgain(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", plain, "SELECT, UPDATE, DELETE")
	d.insert(t, "events", 3)
	c := Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", Sent: Sent{As: SentDelete}}}
	r, err := relay.New(spec.Config{
		Databases:      []spec.Database{{Name: "db", Store: d.store(t, c), Claim: spec.ClaimCompeting}},
		Brokers:        map[string]driver.Broker{"default": memory.NewBroker(memory.ServerConfig{})},
		Routes:         []spec.Route{{}},
		PublishTimeout: patience, Lease: 2 * patience,
	})
	must(t, err)
	s := d.store(t, c) // d.open would leave the trace that the relay must leave
	_, err = s.Open(t.Context())
	must(t, err)
	sess := s.session.Load()
	if report, err := r.Drain(t.Context()); err != nil || report.Delivered != 3 {
		t.Fatalf("%+v, %v", report, err)
	}
	sess.table.Catalog.Inserts, sess.table.Catalog.Deletes = 3, 3 // as the server's statistics will say in a while
	if err := sess.checkEmptied(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestSettle_ATriggerMayRelyOnADeferredConstraint(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "audit", "CREATE TABLE %s (id bigint PRIMARY KEY, parent bigint REFERENCES %s INITIALLY DEFERRED)", "INSERT")
	audit := "INSERT INTO " + d.table("audit") + " VALUES "
	for claim, pass := range passes {
		d.exec(t, "DELETE FROM "+d.table("audit"))
		d.create(t, claim, plain+"; CREATE FUNCTION %s() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN "+audit+"(-NEW.id, NEW.id); "+audit+
			"(NEW.id, NULL); RETURN NULL; END $$; CREATE TRIGGER f AFTER UPDATE ON %s FOR EACH ROW EXECUTE FUNCTION %s()", "SELECT, UPDATE")
		d.insert(t, claim, 3)
		if n, err := pass(t, d.open(t, Config{Table: claim, Mapping: plainMapping})); n != 3 || err != nil {
			t.Errorf("%s: %d sent, %v", claim, n, err)
		}
	}
}
