//go:build unix

package manual

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// A shop and its billing exchange events in both directions. A rebuild mends the totals, and issues no invoice again.
func TestReadModels(t *testing.T) {
	t.Parallel()
	r := openOnPostgres(t, "docs/guides/read-models.md")
	python, billing, address := testenv.Cached(t, "sdk-python/bin/python3"), testenv.Postgres(t).Database(t), testenv.UnusedAddr(t)
	const secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
	_, port, _ := net.SplitHostPort(address)
	app := exec.CommandContext(t.Context(), python, "-B", "-m", "flask", "--app", "billing", "run", "--port", port)
	source, err := filepath.Abs(repository + "/sdk/python/src")
	testutil.Must(t, err)
	app.Dir, app.Env = r.dir, []string{"BILLING_URL=" + billing, "POSTRIDER_WEBHOOK_SECRET=" + secret, "PYTHONPATH=" + source}
	testutil.Must(t, app.Start())
	t.Cleanup(func() { _ = app.Wait() }) // it ends with the test's context

	r.save("postrider.yaml", fmt.Sprintf(`{databases: [{url: "${BILLING_URL}"}],
  consumers: [{name: billing, from: {url: "${NATS_URL}?stream=orders"}, to: {url: "http://%s/events"}}]}`, address))
	r.save("shop.yaml", "{}")
	r.run(fmt.Sprintf(`export BILLING_URL='%s' NATS_URL='%s' POSTRIDER_WEBHOOK_SECRET=%s; unset POSTRIDER_DATABASE
		shop() { postrider "$@" --config shop.yaml --database "$DATABASE_URL"; }
		shop migrate up && shop migrate up --consumer shop
		postrider migrate up
		psql "$BILLING_URL" -c 'CREATE TABLE totals (id text, cents integer)'
		for n in 1 2 3; do shop write --topic orders --key o-$n --type order.placed --payload "{\"cents\": $n}"; done
		shop relay --once --broker "$NATS_URL?create_stream=true"
		postrider consume >consume.log 2>&1 &
		postrider relay --broker "$NATS_URL?create_stream=true" >relay.log 2>&1 &`, billing, testenv.StartNATS(t, testenv.NATSConfig{}).URL(), secret))
	r.await(`[ "$(psql "$BILLING_URL" -Atc 'SELECT count(*) FROM outbox_delivered')" = 3 ]`)
	r.run(`shop consume --name shop --from "$NATS_URL?stream=invoices" --to file:invoices.jsonl >shop.log 2>&1 &
		psql "$BILLING_URL" -c 'UPDATE totals SET cents = 0'`)
	r.follow()

	const state = `SELECT sum(cents), (SELECT count(*) FROM (SELECT id FROM outbox UNION SELECT id FROM outbox_delivered) written) FROM totals`
	if got := strings.TrimSpace(r.run(`psql "$BILLING_URL" -Atc '` + state + `'`)); got != "6|3" {
		t.Errorf("the sum of the totals and the number of invoices are %s, want 6|3", got)
	}
	r.await(`[ "$(grep -c invoice.issued invoices.jsonl)" = 3 ]`)
}
