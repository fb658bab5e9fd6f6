//go:build unix

package relaytest

import (
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// These tests run the examples of the manual's guides as they are printed.

// pasteWithGrants runs a script that pipes grants into psql, and stops after that line. Roles
// belong to the whole server, so it substitutes new ones, and returns a URL for each.
func pasteWithGrants(t *testing.T, d clitest.Database, dir, script string) (writerURL, relayURL string) {
	t.Helper()
	writer, relayer := d.PG.Role(t, ""), d.PG.Role(t, "")
	script, _, _ = strings.Cut(script, "| psql")
	script = strings.NewReplacer("--writer app", "--writer "+writer, "--relay postrider", "--relay "+relayer).Replace(script)
	clitest.Paste(t, dir, script+"> grants.sql", "OWNER_URL="+d.URL, "DATABASE_URL="+d.URL)
	d.Exec(t, clitest.ReadFile(t, filepath.Join(dir, "grants.sql")))
	return testenv.As(t, d.URL, writer), testenv.As(t, d.URL, relayer)
}

// writeOrder writes an event whose payload is the given text.
func writeOrder(t *testing.T, env []string, payload string) {
	t.Helper()
	clitest.Must(t, env, "write", "--topic", "orders", "--key", "order-17", "--payload", payload)
}

func relayToStdout(t *testing.T, env []string) string {
	t.Helper()
	return clitest.Must(t, env, "relay", "--once", "--broker", "stdout:")
}

func TestGuides_ProductionAndUpgrade(t *testing.T) {
	t.Parallel()
	const page = "docs/production.md"
	d, dir := clitest.NewPG(t), t.TempDir()
	clitest.PutFile(t, dir, "postrider.yaml", strings.ReplaceAll(clitest.CodeBlock(t, page, "analytics.*"), "/run/secrets", dir))
	clitest.PutFile(t, dir, "broker-url", "stdout:")
	clitest.PutFile(t, dir, "admin-token", "a-long-random-text")
	clitest.PutFile(t, dir, "read-token", "another-long-random-text")
	for _, steps := range []string{page, "docs/guides/upgrading.md"} {
		writerURL, relayURL := pasteWithGrants(t, d, t.TempDir(), clitest.CodeBlock(t, steps, "migrate up"))
		clitest.PutFile(t, dir, "database-url", relayURL)
		writeOrder(t, []string{"POSTRIDER_DATABASE=" + writerURL}, "{}")
		clitest.Contains(t, clitest.Paste(t, dir, "postrider config check; postrider relay --once"), "postrider/shop", "delivered 1 event")
	}
}

func TestGuides_TablesAndWritingInSQL(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, clitest.Paste(t, t.TempDir(), clitest.CodeBlock(t, "docs/guides/tables.md", "migrate print --dialect postgres --format sql")))
	d.Exec(t, "CREATE TABLE orders (id int, state text)")
	d.Exec(t, clitest.CodeBlock(t, "docs/guides/sql.md", "BEGIN;"))
	d.Exec(t, clitest.CodeBlock(t, "docs/guides/sql.md", "outbox_write('orders'"))
	clitest.Contains(t, relayToStdout(t, d.Env()), `"order.paid"`, `"x-tenant":"7"`)
}

func TestGuides_OperatorCommands(t *testing.T) {
	t.Parallel()
	const troubleshooting = "docs/troubleshooting.md"
	d := clitest.NewFileDB(t).Migrated(t)
	follow := func(page, text string) string {
		return clitest.Paste(t, t.TempDir(), clitest.CodeBlock(t, page, text), d.Env()...)
	}
	writeBlocked := func(payload string) {
		writeOrder(t, d.Env(), payload)
		d.Exec(t, "UPDATE outbox SET held = 'blocked', last_error = 'refused'")
	}

	writeBlocked(`"retried"`)
	clitest.Contains(t, follow(troubleshooting, "retry --key"), "held:blocked", "order-17")
	clitest.Contains(t, relayToStdout(t, d.Env()), `"retried"`)

	writeBlocked(`"skipped"`)
	follow(troubleshooting, "skip --key")
	clitest.Contains(t, clitest.Must(t, d.Env(), "dead", "list"), "dead:skipped")
	clitest.Must(t, d.Env(), "dead", "retry", "--all")
	clitest.Contains(t, relayToStdout(t, d.Env()), `"skipped"`)
}

func TestGuides_Adopting(t *testing.T) {
	t.Parallel()
	const page = "docs/guides/adopting.md"
	d, dir := clitest.NewFileDB(t), t.TempDir()
	d.CreateFile(t)
	d.Exec(t, `CREATE TABLE outbox (id integer PRIMARY KEY AUTOINCREMENT, aggregate_type text, aggregate_id text, event_type text, payload text,
			status text DEFAULT 'PENDING' CHECK (status IN ('PENDING', 'PROCESSING', 'SENT', 'FAILED')),
			created_at timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP, sent_at timestamp);
		INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES (1, 'orders', '17', 'placed', '{}')`)
	commands := regexp.MustCompile(`(?m)^(\$ |.*\n)`).ReplaceAllString(clitest.CodeBlock(t, page, "--dry-run"), "")
	clitest.Contains(t, clitest.Paste(t, dir, commands, d.Env()...), "main.outbox~", "placed")

	clitest.PutFile(t, dir, "postrider.yaml", clitest.CodeBlock(t, page, "columns:"))
	clitest.Contains(t, clitest.Paste(t, dir, "postrider relay --once --broker stdout:", d.Env()...), "delivered 1 event")
	if got := d.Texts(t, "SELECT status FROM outbox"); !slices.Equal(got, []string{"SENT"}) {
		t.Errorf("statuses after delivery: %q", got)
	}
}

func TestGuides_Resolve(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t).Migrated(t)
	writeOrder(t, d.Env(), "{}")
	d.Exec(t, "CREATE TABLE orders AS SELECT 'order-17' AS id, 2 AS version, 'shipped' AS state")
	clitest.Contains(t, relayToStdout(t, clitest.SchemasEnv(t, d.URL, clitest.CodeBlock(t, "docs/guides/resolve.md", "routes:"))), "shipped")
}

func TestGuides_Schemas(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const page = "docs/guides/tenants.md"
	d, dir := clitest.NewPG(t), t.TempDir()
	d.Exec(t, "CREATE SCHEMA tenant_a")
	config := clitest.PutFile(t, dir, "postrider.yaml", clitest.CodeBlock(t, page, "databases:"))
	writerURL, relayURL := pasteWithGrants(t, d, dir, clitest.CodeBlock(t, page, "migrate up"))
	clitest.InsertEvent(t, clitest.Database{URL: writerURL}, "tenant_a.outbox", "{}")
	clitest.Contains(t, relayToStdout(t, []string{"POSTRIDER_CONFIG=" + config, "DATABASE_URL=" + relayURL}), "tenant_a.orders")
}

func TestGuides_Tailing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const page = "docs/guides/tailing.md"
	pg, dir := testenv.StartPostgres(t, testenv.PGConfig{}), t.TempDir()
	d := clitest.Database{URL: pg.Database(t), PG: pg}
	config := clitest.PutFile(t, dir, "postrider.yaml", clitest.CodeBlock(t, page, "databases:"))
	_, relayURL := pasteWithGrants(t, d, dir, clitest.CodeBlock(t, page, "migrate up"))
	r := clitest.StartRelay(t, []string{"POSTRIDER_CONFIG=" + config, "DATABASE_URL=" + relayURL, "POSTRIDER_BROKER=stdout:"})
	clitest.Answers(t, "http://"+clitest.AdminAddress(t, r)+"/metrics", `outbox_tailing{database="shop"} 1`)
}

func TestGuides_WebPageBehindAProxy(t *testing.T) {
	t.Parallel()
	const token = "a-long-random-text"
	d, dir := clitest.NewFileDB(t).Migrated(t), t.TempDir()
	clitest.PutFile(t, dir, "admin-token", token)
	config := clitest.PutFile(t, dir, "postrider.yaml", strings.ReplaceAll(clitest.CodeBlock(t, "docs/guides/web.md", "admin:"), "/run/secrets", dir))
	r := clitest.StartRelay(t, append(d.Env(), "POSTRIDER_CONFIG="+config, "POSTRIDER_BROKER=stdout:"))
	address := "http://" + strings.TrimSuffix(clitest.AdminAddress(t, r), "/outbox") + "/outbox/api/session"
	if code, _ := clitest.Get(t, address); code != http.StatusUnauthorized {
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
	clitest.Contains(t, clitest.ReadFile(t, documentedMapping("payload-from-columns")), clitest.CodeBlock(t, "docs/guides/mapping.md", "columns:"))
}
