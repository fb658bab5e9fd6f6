//go:build unix

package consumetest

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// The chain is a writer, a relay, a broker, two consumers and a SQL function. Each round kills the
// relay and the consumers while events flow, and every second one restores the consumers' database.
func TestConsume_AppliesEachEventOnceThroughKillsAndRestores(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachLog(t, "", "jetstream kafka", func(t *testing.T, s logSource) {
		const keys, perRound = 7, 700
		rounds, shop, billing := 2*tier.Scale(1, 10)+1, clitest.NewPG(t).Migrated(t), clitest.NewPG(t)
		broker, topic := s.destination(t)
		clitest.Must(t, billing.Env(), "migrate", "up", "--consumer", "billing")
		billing.Exec(t, `CREATE TABLE applied (place serial, n int);
CREATE FUNCTION apply_event(topic text, key text, type text, payload bytea, headers jsonb, identity text) RETURNS void
LANGUAGE sql AS $$ INSERT INTO public.applied (n) VALUES (convert_from(payload, 'UTF8')::int) $$`)
		eachTable := func(format string) {
			script := "BEGIN ISOLATION LEVEL REPEATABLE READ; LOCK applied, inbox, inbox_version, consume_billing;"
			for table := range strings.FieldsSeq("applied inbox inbox_version consume_billing consume_billing_delivered") {
				script += fmt.Sprintf(format, table)
			}
			billing.Exec(t, script+"COMMIT")
		}
		file := clitest.PutFile(t, t.TempDir(), "postrider.yaml", "relay: {lease: 4s, publish_timeout: 2s}\n")
		var applied []string
		for round := 1; round <= rounds; round++ {
			shop.Exec(t, fmt.Sprintf("INSERT INTO outbox (topic, key, payload) SELECT '%s', n %% %d, n::text::bytea AS body FROM generate_series(%d, %d) n ORDER BY n",
				topic, keys, (round-1)*perRound, round*perRound-1))
			all := []clitest.Reloadable{clitest.StartReloading(t, file, "relay", "--database", shop.URL, "--broker", broker)}
			for range 2 {
				all = append(all, clitest.StartReloading(t, file, "consume", "--database", billing.URL, "--name", "billing", "--timeout", "2s", "--max-backlog", "200",
					"--from", s.url, "--to", "sql+"+billing.URL))
			}
			clitest.Eventually(t, func() bool {
				applied = billing.Texts(t, "SELECT n FROM applied ORDER BY place")
				return len(applied) >= round*perRound || round < rounds && len(applied) > round*perRound-perRound/2
			}, func() string {
				return fmt.Sprintln(len(applied), "applied", all[0].Errors, all[1].Errors, all[2].Errors)
			})
			for _, p := range all {
				p.Signal(t, syscall.SIGKILL)
			}
			testutil.Eventually(t, "the killed transactions have ended", func() bool {
				return len(billing.Texts(t, "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND backend_xid IS NOT NULL")) == 0
			})
			if round%2 == 1 {
				eachTable("CREATE TABLE copy_%[1]s AS TABLE %[1]s;")
			} else {
				eachTable("DELETE FROM %[1]s; INSERT INTO %[1]s OVERRIDING SYSTEM VALUE TABLE copy_%[1]s; DROP TABLE copy_%[1]s;")
			}
		}
		var seen [keys]int
		for _, text := range applied {
			n, err := strconv.Atoi(text)
			if err != nil || n/keys != seen[n%keys] {
				t.Fatalf("event %s was applied after %d others of its key", text, seen[n%keys])
			}
			seen[n%keys]++
		}
	})
}
