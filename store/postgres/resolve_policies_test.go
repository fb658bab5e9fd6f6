package postgres

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
)

func TestResolve_AHiddenRowIsNotDeleted(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	rows, store := s.write(t, "a", "deleted"), s.open(t)
	names := strings.NewReplacer("RELAY", identifier(s.relayRole), "OTHER", identifier(s.monitorRole), "LOGIN", s.relayRole)
	const (
		tables = `DROP SCHEMA IF EXISTS app CASCADE; CREATE SCHEMA app; SET LOCAL search_path = app;
			CREATE TABLE orders (id text, tenant text, name text) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF orders DEFAULT;
			INSERT INTO orders VALUES ('a', 'acme', 'whole'); CREATE TABLE admins AS SELECT 'LOGIN' AS name;
			ALTER TABLE orders ENABLE ROW LEVEL SECURITY; ALTER TABLE part ENABLE ROW LEVEL SECURITY;
			CREATE VIEW shown AS TABLE orders;
			CREATE FUNCTION listed() RETURNS SETOF orders LANGUAGE plpgsql AS 'BEGIN RETURN QUERY TABLE app.orders; END';
			GRANT USAGE ON SCHEMA app TO PUBLIC; GRANT SELECT ON ALL TABLES IN SCHEMA app TO RELAY, OTHER;`
		policy   = "CREATE POLICY p ON orders "
		tenant   = "tenant = current_setting('app.tenant', true)"
		open     = "CREATE POLICY open ON orders FOR SELECT TO RELAY USING (true);"
		definer  = "ALTER FUNCTION listed SECURITY DEFINER; ALTER FUNCTION listed OWNER TO OTHER;"
		indirect = "REVOKE ALL ON orders FROM RELAY;"
	)
	for _, c := range []struct {
		setup, from string
		whole       bool
	}{
		{setup: ""},
		{setup: policy + "USING (" + tenant + ")"},
		{setup: open + policy + "USING (" + tenant + ")", whole: true},
		{setup: open + policy + "AS RESTRICTIVE USING (" + tenant + ")"},
		{setup: policy + "TO OTHER USING (true)"},
		{setup: policy + "FOR UPDATE USING (true)"},
		{setup: policy + "USING (tenant IS NULL OR " + tenant + ")"},
		{setup: policy + "USING (NOT (tenant = 'acme' OR false))"},
		{setup: policy + "USING (tenant = ') OR (' OR current_user = 'LOGIN')", whole: true},
		{setup: policy + "USING (" + tenant + " OR current_user = 'nobody')"},
		{setup: policy + "USING (" + tenant + " AND current_user = 'LOGIN')"},
		{setup: policy + "USING (EXISTS (SELECT FROM admins a WHERE a.name = current_user) OR " + tenant + ")", whole: true},
		{setup: policy + "USING (EXISTS (SELECT FROM admins a WHERE a.name = tenant))"},
		{setup: "", from: "shown", whole: true},
		{setup: open + "ALTER VIEW shown OWNER TO OTHER", from: "shown"},
		{setup: indirect + "ALTER VIEW shown OWNER TO OTHER;" + policy + "TO OTHER USING (true)", from: "shown", whole: true},
		{setup: "", from: "listed()"},
		{setup: open, from: "listed()", whole: true},
		{setup: indirect + definer, from: "listed()"},
		{setup: indirect + definer + policy + "TO OTHER USING (true)", from: "listed()", whole: true},
		{setup: open + definer, from: "listed()"},
		{setup: "ALTER TABLE orders OWNER TO RELAY", whole: true},
		{setup: "ALTER TABLE orders OWNER TO RELAY, FORCE ROW LEVEL SECURITY"},
		{setup: "ALTER ROLE RELAY BYPASSRLS", whole: true},
	} {
		s.pg.Exec(t, s.admin, names.Replace(tables+c.setup))
		query := "SELECT o.id, r.name FROM outbox o LEFT JOIN app." + cmp.Or(c.from, "orders") + " r ON r.id = o.key WHERE o.id = ANY($1) ORDER BY 1"
		for range 2 { // The store remembers that a query has met a policy.
			var got []string
			_, err := store.Resolve(t.Context(), query, refsIDs(rows), func(_ storeapi.RowID, payload []byte) error {
				got = append(got, string(payload))
				return nil
			})
			refused := errclass.IsMisconfigured(err) && strings.Contains(fmt.Sprint(err), "row-level security can hide rows of table app.orders")
			if c.whole && (err != nil || fmt.Sprint(got) != "[whole ]") || !c.whole && !refused {
				t.Errorf("%+v: %q, %v", c, got, err)
			}
		}
	}
}
