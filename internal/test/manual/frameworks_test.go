//go:build unix

package manual

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/protocol/webhooksig"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// sourceFile matches the comment with which a page names a file of the application.
var sourceFile = regexp.MustCompile(`^(?:#|<\?php //) (\w+/[\w/]+\.\w+)\n`)

// application is a framework's page, whose code is in the skeleton from testdata.
type application struct {
	*reader
	port string
}

func requireFrameworks(t *testing.T, files ...string) {
	t.Helper()
	tier.Full(t)
	for _, file := range files {
		if _, err := os.Stat(file); err != nil {
			tier.Missing(t, file, `run "make deps AREA=manual"`)
		}
	}
}

func freePort(t *testing.T) string {
	t.Helper()
	_, port, err := net.SplitHostPort(testenv.UnusedAddr(t))
	testutil.Must(t, err)
	return port
}

// openApplication replaces the database and the port that the page shows.
func openApplication(t *testing.T, framework, shownDatabase, shownPort string) application {
	t.Helper()
	pg, port := testenv.Postgres(t), freePort(t)
	database, nats := pg.Database(t), testenv.StartNATS(t, testenv.NATSConfig{}).URL()
	r := open(t, "docs/guides/"+framework+".md", shownDatabase, database, "nats://localhost:4222", nats, shownPort, port)
	r.run(fmt.Sprintf(`export SHOP_URL='%s' SHOP_TEST_URL='%s' LC_ALL=C.UTF-8`, database, pg.Database(t)))

	// The shell's user may be unable to read the repository, and must own the application's folders.
	skeleton := filepath.Join(r.dir, "skeleton")
	testutil.Must(t, os.CopyFS(skeleton, os.DirFS(filepath.Join("testdata", framework))))
	r.run("cp -R skeleton/. .")
	for _, block := range codeBlock.FindAllStringSubmatch(r.page, -1) {
		if name := sourceFile.FindStringSubmatch(block[2]); name != nil {
			r.run("mkdir -p " + filepath.Dir(name[1]))
			r.save(name[1], block[2])
		}
	}
	return application{r, port}
}

// expectRows checks the number of payments, and the number of invoices that were ever written.
func (a application) expectRows(after, want string) {
	a.t.Helper()
	const counts = `SELECT (SELECT count(*) FROM payments), count(DISTINCT event_id) FROM
		(SELECT event_id, topic FROM outbox UNION ALL SELECT event_id, topic FROM outbox_delivered) written WHERE topic = 'invoices'`
	if got := a.query(counts); got != want {
		a.t.Fatalf("after %s, the payments and invoices are %s, want %s", after, got, want)
	}
}

func (a application) query(sql string) string {
	a.t.Helper()
	a.save("query.sql", sql)
	return strings.TrimSpace(a.run(`psql "$SHOP_URL" -qAt -v ON_ERROR_STOP=1 -f query.sql`))
}

// request is a delivery as consume makes it for an event whose id is no UUID.
type request struct {
	secrets   [][]byte
	age       time.Duration
	eventType string
}

const awkwardText = `back\\slash \"🚚\" 'o' ?`

func (a application) post(r request) (status int) {
	a.t.Helper()
	const id, body = "%2Fshop%20evt+17", `{"order_id": 17, "cents": 5, "note": "` + awkwardText + `"}`
	stamp := strconv.FormatInt(time.Now().Add(-r.age).Unix(), 10)
	post, err := http.NewRequestWithContext(a.t.Context(), http.MethodPost, "http://localhost:"+a.port+"/events", strings.NewReader(body))
	testutil.Must(a.t, err)
	post.Header = http.Header{"Content-Type": {"application/json"}, "Ce-Type": {r.eventType}, "Webhook-Id": {id}, "Webhook-Timestamp": {stamp}}
	if len(r.secrets) > 0 {
		post.Header.Set("Webhook-Signature", webhooksig.Sign(r.secrets, id, stamp, []byte(body)))
	}
	response, err := http.DefaultClient.Do(post)
	testutil.Must(a.t, err)
	testutil.Must(a.t, response.Body.Close())
	return response.StatusCode
}

// checkHandler continues after the page's own check, which has applied one event.
func (a application) checkHandler() {
	a.t.Helper()
	a.expectRows("the page", "1|1")
	a.run(`psql "$SHOP_URL" -c 'UPDATE payments SET cents = 0'
		postrider rebuild --consumer billing --reset-sql 'TRUNCATE payments' --yes`)
	a.expectRows("a rebuild", "1|1")
	if cents := a.query("SELECT cents FROM payments"); cents != "999" {
		a.t.Errorf("the rebuilt payment has %s cents", cents)
	}

	right, err := webhooksig.ParseSecrets(a.run("echo $POSTRIDER_WEBHOOK_SECRET"))
	testutil.Must(a.t, err)
	wrong, valid := []byte("another secret of 32 characters."), request{secrets: right, eventType: "order.paid"}
	for _, c := range []struct {
		name    string
		request request
		status  int
		rows    string
	}{
		{"no signature", request{eventType: "order.paid"}, 401, "1|1"},
		{"a wrong signature", request{secrets: [][]byte{wrong}, eventType: "order.paid"}, 401, "1|1"},
		{"an old signature", request{secrets: right, age: time.Hour, eventType: "order.paid"}, 401, "1|1"},
		{"a failure, which must undo its claim", request{secrets: right, eventType: "order.unknown"}, 500, "1|1"},
		{"a rotation of secrets", request{secrets: [][]byte{wrong, right[0]}, eventType: "order.paid"}, 204, "2|2"},
		{"a repeated delivery", valid, 204, "2|2"},
	} {
		if status := a.post(c.request); status != c.status {
			a.t.Fatalf("%s: status %d, want %d\n%s", c.name, status, c.status, a.run("tail -n 30 server.log"))
		}
		a.expectRows(c.name, c.rows)
	}
	const claims = "SELECT consumer, identity FROM inbox WHERE identity LIKE '%evt%' ORDER BY 1"
	if got, want := a.query(claims), "billing|/shop evt+17\nwritten|billing-invoice /shop evt+17"; got != want {
		a.t.Errorf("the claims are %q, want those of the libraries, %q", got, want)
	}
	const note = `SELECT DISTINCT convert_from(payload, 'UTF8')::jsonb -> 'note' FROM
		(SELECT key, payload FROM outbox UNION ALL SELECT key, payload FROM outbox_delivered) written WHERE key = '17'`
	if got := a.query(note); got != `"`+awkwardText+`"` {
		a.t.Errorf("the follow-up event has the note %s", got)
	}
}

// checkOutage starts a second server, whose database refuses connections. serve takes its port.
func (a application) checkOutage(serve string) {
	a.t.Helper()
	a.port = freePort(a.t)
	a.run(fmt.Sprintf("SHOP_URL=postgres://shop@%s/shop %s %s >outage.log 2>&1 &", testenv.UnusedAddr(a.t), serve, a.port))
	a.await("(: </dev/tcp/localhost/" + a.port + ")")
	secrets, err := webhooksig.ParseSecrets(a.run("echo $POSTRIDER_WEBHOOK_SECRET"))
	testutil.Must(a.t, err)
	if status := a.post(request{secrets: secrets, eventType: "order.paid"}); status != http.StatusServiceUnavailable {
		a.t.Errorf("without a database: status %d\n%s", status, a.run("tail -n 30 outage.log"))
	}
}

// checkDump expects a relay to refuse the test database, and "migrate up" to give it the schema of the migrated one.
func (a application) checkDump() {
	a.t.Helper()
	a.save("dumped.yaml", `{databases: [{url: "${SHOP_TEST_URL}"}], consumers: [{name: billing, from: {url: "nats://localhost?stream=unused"}, to: {url: "stdout:"}}]}`)
	const relay = "postrider relay --config dumped.yaml --once --broker stdout:"
	if out, started := a.enter(relay); started || !strings.Contains(out, "schema dump") || !strings.Contains(out, "postrider migrate up") {
		a.t.Errorf("the relay should name the cause and the step:\n%s", out)
	}
	a.run(`postrider migrate up --config dumped.yaml
		schema() { pg_dump --schema-only --no-owner -T 'outbox_schema' -T 'consume_billing_schema' "$1" | grep -v 'restrict '; }
		diff <(schema "$SHOP_URL") <(schema "$SHOP_TEST_URL")
		` + relay)
}

func TestRails(t *testing.T) {
	requireFrameworks(t, "/usr/bin/rails")
	t.Parallel()
	a := openApplication(t, "rails", "postgres://localhost/shop_development", "3000")
	a.save("setting.rb", a.block("schema_format"))
	a.run(`chmod +x bin/rails; sed -i "/The page's setting/r setting.rb" config/application.rb`)
	a.followUpTo("db:migrate")
	if out := a.run("bin/rails db:migrate"); strings.Contains(out, "WARNING") {
		t.Errorf("the migration warns:\n%s", out)
	}
	a.followUpTo("export")
	a.checkDump() // the page's tests have loaded structure.sql
	a.follow()
	a.checkHandler()
	a.checkOutage("bin/rails server --pid outage.pid --port")

	a.run(`sed -i /schema_format/d config/application.rb
		bin/rails db:schema:dump db:test:prepare`)
	if out := a.run(`! postrider migrate up --config dumped.yaml 2>&1`); !strings.Contains(out, "schema.rb") {
		t.Errorf("the refusal should name schema.rb:\n%s", out)
	}
}

func TestLaravel(t *testing.T) {
	requireFrameworks(t, "/usr/share/php/Illuminate/autoload.php", "/usr/bin/phpunit")
	t.Parallel()
	a := openApplication(t, "laravel", "postgres://localhost/shop", "8000")
	a.run("mkdir -p bootstrap/cache public vendor/bin; ln -s /usr/bin/phpunit vendor/bin")
	a.follow()
	a.run("vendor/bin/phpunit") // RefreshDatabase now drops the tables, and leaves their functions
	a.checkHandler()
	a.checkOutage("php artisan serve --no-reload --host localhost --port")
}

// Of the application, whose entities have no tables, Doctrine should drop only those that are not ours.
func TestDoctrineFilter(t *testing.T) {
	requireFrameworks(t, "/usr/share/php/Doctrine/DBAL/autoload.php")
	t.Parallel()
	r := openOnPostgres(t, "docs/guides/tables.md")
	r.follow()
	r.run(`postrider migrate up --consumer billing
		postrider migrate up --consumer Ship_2.eu
		postrider migrate up --prefix postrider
		postrider migrate up --schema messaging`)
	r.psql("CREATE TABLE inbox_messages (id int); CREATE TABLE consumers (id int); CREATE TABLE my_outbox (id int)")
	script, err := os.ReadFile("testdata/doctrine.php")
	testutil.Must(t, err)
	r.save("doctrine.php", string(script))

	if all := r.run("php doctrine.php '~~'"); !strings.Contains(all, "DROP TABLE outbox_rebuild\n") {
		t.Errorf("without a filter, Doctrine should drop our tables:\n%s", all)
	}
	_, filter, _ := strings.Cut(r.block("schema_filter"), "schema_filter: ")
	got := r.run("php doctrine.php " + strings.TrimSpace(filter) + " | grep -v '^CREATE SCHEMA' | sort")
	if want := "DROP TABLE consumers\nDROP TABLE inbox_messages\nDROP TABLE my_outbox\n"; got != want {
		t.Errorf("with the filter, Doctrine proposes:\n%swant:\n%s", got, want)
	}
}
