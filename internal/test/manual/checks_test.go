//go:build unix

package manual

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// These tests set up what a guide describes, and run the check that it shows.

// openOnPostgres opens a page in the full tier. The shell's variables name an empty database.
func openOnPostgres(t *testing.T, page string, replacements ...string) *reader {
	t.Helper()
	tier.Full(t)
	r := open(t, page, replacements...)
	r.run(fmt.Sprintf(`export DATABASE_URL='%[1]s' OWNER_URL='%[1]s' POSTRIDER_DATABASE='%[1]s'`, testenv.Postgres(t).Database(t)))
	return r
}

// block returns the page's first code block that contains text.
func (r *reader) block(text string) string {
	r.t.Helper()
	for _, block := range codeBlock.FindAllStringSubmatch(r.page, -1) {
		if strings.Contains(block[2], text) {
			return block[2]
		}
	}
	r.t.Fatalf("no code block has %q", text)
	return ""
}

// psql runs a script in $DATABASE_URL, and returns its rows.
func (r *reader) psql(script string) string {
	r.t.Helper()
	r.save("script.sql", script)
	return strings.TrimSpace(r.run(`psql "$DATABASE_URL" -qAt -v ON_ERROR_STOP=1 -f script.sql`))
}

func TestAdopting(t *testing.T) {
	t.Parallel()
	r := openOnPostgres(t, "docs/guides/adopting.md", "shop/main.outbox", "…/public.outbox") // the page shows SQLite's names
	r.psql(`CREATE TABLE outbox (id serial PRIMARY KEY, aggregate_type text, aggregate_id text, event_type text, payload text,
			status text DEFAULT 'PENDING' CHECK (status IN ('PENDING', 'PROCESSING', 'SENT', 'FAILED')),
			created_at timestamptz NOT NULL DEFAULT now(), sent_at timestamptz);
		INSERT INTO outbox VALUES (DEFAULT, 'orders', '17', 'placed', '{}')`)
	r.followUpTo("postrider events")
	r.run("postrider relay --once --broker stdout:")
	r.follow()
}

func TestMapping(t *testing.T) {
	t.Parallel()
	r := openOnPostgres(t, "docs/guides/mapping.md")
	r.psql(`CREATE TABLE feature_outbox (id bigserial PRIMARY KEY, feature_id int, feature_version int, event_type text,
			routing_key text, schema_version int, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);
		INSERT INTO feature_outbox VALUES (DEFAULT, 5, 2, 'moved', 'tile-7', 1)`)
	r.save("postrider.yaml", r.block("columns:"))
	r.run(`export DATABASE="$DATABASE_URL"; postrider migrate up`)
	r.follow()
}

func TestWritingEvents(t *testing.T) {
	t.Parallel()
	r := openOnPostgres(t, "docs/guides/sql.md")
	r.run("postrider migrate up")
	r.psql("CREATE TABLE orders (id int, state text);" + r.block("BEGIN;"))
	r.follow()
}

func TestInbox(t *testing.T) {
	t.Parallel()
	r := openOnPostgres(t, "docs/guides/inbox.md")
	r.run("postrider migrate up")
	r.psql("CREATE TABLE invoices (order_id int, body text);" + r.block("BEGIN;"))
	r.follow()
}

func TestTracing(t *testing.T) {
	t.Parallel()
	r := openOnPostgres(t, "docs/guides/tracing.md")
	r.run(`postrider migrate up
		postrider write --topic orders --payload '{}' --header traceparent=00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01`)
	r.follow()
}

// A new slot waits for the transactions of other tests, so this one has its own server.
func TestTailing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	r := open(t, "docs/guides/tailing.md")
	r.save("postrider.yaml", r.block("databases:"))
	r.run(fmt.Sprintf(`export DATABASE_URL='%s'
		postrider migrate up --tail
		postrider relay --broker stdout: >relay.log 2>&1 &`, testenv.StartPostgres(t, testenv.PGConfig{}).Database(t)))
	r.await("postrider status | grep '256 *tail *alive'")
	r.follow()
}

func TestConsume(t *testing.T) {
	t.Parallel()
	r := openOnPostgres(t, "docs/guides/consume.md")
	r.run(fmt.Sprintf(`postrider migrate up && postrider migrate up --consumer billing
		postrider write --topic orders --key o-17 --type order.paid --payload '{}'
		postrider relay --once --broker '%[1]s?create_stream=true'
		postrider consume --name billing --from '%[1]s?stream=orders' --to '%[2]s' >consume.log 2>&1 &`,
		testenv.StartNATS(t, testenv.NATSConfig{}).URL(), testenv.StartWebhook(t, testenv.WebhookConfig{}).URL()))
	r.follow()
}

func TestMongoDB(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	r := open(t, "docs/databases/mongodb.md")
	setUp, _, _ := strings.Cut(r.block("postrider init"), "mongosh")
	r.run(strings.ReplaceAll(setUp, "mongodb://localhost/shop", testenv.MongoDB(t).Database(t)))
	r.follow()
}
