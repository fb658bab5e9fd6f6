//go:build unix

package cli

import (
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// These tests run the examples of the manual's guides as they are printed.

// pasteWithGrants runs a script that pipes grants into psql, and stops after that line. Roles
// belong to the whole server, so it substitutes new ones, and returns a URL for each.
func pasteWithGrants(t *testing.T, d database, dir, script string) (writerURL, relayURL string) {
	t.Helper()
	writer, relayer := d.pg.Role(t, ""), d.pg.Role(t, "")
	script, _, _ = strings.Cut(script, "| psql")
	script = strings.NewReplacer("--writer app", "--writer "+writer, "--relay postrider", "--relay "+relayer).Replace(script)
	paste(t, dir, script+"> grants.sql", "OWNER_URL="+d.url, "DATABASE_URL="+d.url)
	d.exec(t, readFile(t, filepath.Join(dir, "grants.sql")))
	return testenv.As(t, d.url, writer), testenv.As(t, d.url, relayer)
}

// writeOrder writes an event whose payload is the given text.
func writeOrder(t *testing.T, env []string, payload string) {
	t.Helper()
	must(t, env, "write", "--topic", "orders", "--key", "order-17", "--payload", payload)
}

func relayToStdout(t *testing.T, env []string) string {
	t.Helper()
	return must(t, env, "relay", "--once", "--broker", "stdout:")
}

func TestGuides_ProductionAndUpgrade(t *testing.T) {
	t.Parallel()
	const page = "docs/production.md"
	d, dir := newPG(t), t.TempDir()
	putFile(t, dir, "postrider.yaml", strings.ReplaceAll(codeBlock(t, page, "databases:"), "/run/secrets", dir))
	putFile(t, dir, "broker-url", "stdout:")
	putFile(t, dir, "admin-token", "a-long-random-text")
	putFile(t, dir, "read-token", "another-long-random-text")
	for _, steps := range []string{page, "docs/compatibility.md"} {
		writerURL, relayURL := pasteWithGrants(t, d, t.TempDir(), codeBlock(t, steps, "migrate up"))
		putFile(t, dir, "database-url", relayURL)
		writeOrder(t, []string{"POSTRIDER_DATABASE=" + writerURL}, "{}")
		contains(t, paste(t, dir, "postrider config check; postrider relay --once"), "postrider/shop", "delivered 1 event")
	}
}

func TestGuides_TablesAndWritingInSQL(t *testing.T) {
	t.Parallel()
	d := newPG(t)
	d.exec(t, paste(t, t.TempDir(), codeBlock(t, "docs/guides/tables.md", "migrate print")))
	d.exec(t, "CREATE TABLE orders (id int, state text)")
	d.exec(t, codeBlock(t, "docs/guides/writing-events.md", "BEGIN;"))
	d.exec(t, codeBlock(t, "docs/guides/writing-events.md", "outbox_write('orders'"))
	contains(t, relayToStdout(t, d.env()), `"order.paid"`, `"x-tenant":"7"`)
}

func TestGuides_OperatorCommands(t *testing.T) {
	t.Parallel()
	const troubleshooting = "docs/troubleshooting.md"
	d := newFileDB(t).migrated(t)
	follow := func(page, text string) string { return paste(t, t.TempDir(), codeBlock(t, page, text), d.env()...) }
	writeBlocked := func(payload string) {
		writeOrder(t, d.env(), payload)
		d.exec(t, "UPDATE outbox SET held = 'blocked', last_error = 'refused'")
	}

	writeBlocked(`"retried"`)
	contains(t, follow(troubleshooting, "retry --key"), "held:blocked", "order-17")
	contains(t, relayToStdout(t, d.env()), `"retried"`)

	writeBlocked(`"skipped"`)
	follow(troubleshooting, "skip --key")
	contains(t, must(t, d.env(), "dead", "list"), "dead:skipped")
	must(t, d.env(), "dead", "retry", "--all")
	contains(t, relayToStdout(t, d.env()), `"skipped"`)
}

func TestGuides_Adopting(t *testing.T) {
	t.Parallel()
	const page = "docs/guides/adopting.md"
	d, dir := newFileDB(t), t.TempDir()
	d.createFile(t)
	d.exec(t, `CREATE TABLE outbox (id text PRIMARY KEY, aggregate_type text, aggregate_id text, event_type text, payload text,
			status text DEFAULT 'PENDING' CHECK (status IN ('PENDING', 'PROCESSING', 'SENT', 'FAILED')),
			created_at timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP, sent_at timestamp);
		INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES ('e1', 'orders', '17', 'placed', '{}')`)
	commands := regexp.MustCompile(`(?m)^(\$ |.*\n)`).ReplaceAllString(codeBlock(t, page, "--dry-run"), "")
	contains(t, paste(t, dir, commands, d.env()...), "e1", "placed")

	putFile(t, dir, "postrider.yaml", codeBlock(t, page, "columns:"))
	contains(t, paste(t, dir, "postrider relay --once --broker stdout:", d.env()...), "delivered 1 event")
	if got := d.texts(t, "SELECT status FROM outbox"); !slices.Equal(got, []string{"SENT"}) {
		t.Errorf("statuses after delivery: %q", got)
	}
}

func TestGuides_Resolve(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t).migrated(t)
	writeOrder(t, d.env(), "{}")
	d.exec(t, "CREATE TABLE orders AS SELECT 'order-17' AS id, 2 AS version, 'shipped' AS state")
	contains(t, relayToStdout(t, schemasEnv(t, d.url, codeBlock(t, "docs/guides/resolve.md", "routes:"))), "shipped")
}

func TestGuides_Schemas(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const page = "docs/guides/schemas.md"
	d, dir := newPG(t), t.TempDir()
	d.exec(t, "CREATE SCHEMA tenant_a")
	config := putFile(t, dir, "postrider.yaml", codeBlock(t, page, "databases:"))
	writerURL, relayURL := pasteWithGrants(t, d, dir, codeBlock(t, page, "migrate up"))
	database{url: writerURL}.insert(t, "tenant_a.outbox", "{}")
	contains(t, relayToStdout(t, []string{"POSTRIDER_CONFIG=" + config, "DATABASE_URL=" + relayURL}), "tenant_a.orders")
}

func TestGuides_Tailing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const page = "docs/guides/tailing.md"
	pg, dir := testenv.StartPostgres(t, testenv.PGConfig{}), t.TempDir()
	d := database{url: pg.Database(t), pg: pg}
	config := putFile(t, dir, "postrider.yaml", codeBlock(t, page, "databases:"))
	_, relayURL := pasteWithGrants(t, d, dir, codeBlock(t, page, "migrate up"))
	r := startRelay(t, []string{"POSTRIDER_CONFIG=" + config, "DATABASE_URL=" + relayURL, "POSTRIDER_BROKER=stdout:"})
	answers(t, "http://"+adminAddress(t, r)+"/metrics", `outbox_tailing{database="shop"} 1`)
}

func TestGuides_WebPageBehindAProxy(t *testing.T) {
	t.Parallel()
	const token = "a-long-random-text"
	d, dir := newFileDB(t).migrated(t), t.TempDir()
	putFile(t, dir, "admin-token", token)
	config := putFile(t, dir, "postrider.yaml", strings.ReplaceAll(codeBlock(t, "docs/guides/web.md", "admin:"), "/run/secrets", dir))
	r := startRelay(t, append(d.env(), "POSTRIDER_CONFIG="+config, "POSTRIDER_BROKER=stdout:"))
	address := "http://" + strings.TrimSuffix(adminAddress(t, r), "/outbox") + "/outbox/api/session"
	if code, _ := get(t, address); code != http.StatusUnauthorized {
		t.Errorf("without the token: status %d", code)
	}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header = http.Header{"Authorization": {"Bearer " + token}, "X-Forwarded-User": {"operator"}}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		t.Errorf("with the proxy's headers: status %d", response.StatusCode)
	}
}

// The tests of adopted tables run the files in examples/mappings.
func TestGuides_MappingIsATestedExample(t *testing.T) {
	t.Parallel()
	contains(t, readFile(t, documentedMapping("payload-from-columns")), codeBlock(t, "docs/guides/mapping.md", "columns:"))
}
