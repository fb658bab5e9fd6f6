package consumetest

import (
	"regexp"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

func TestInbox_PruneAndForget(t *testing.T) {
	t.Parallel()
	clitest.EachKindWith(t, "postgres", func(t *testing.T, d clitest.Database) {
		clitest.Must(t, d.Env(), "migrate", "up")
		long, now := "(unixepoch() - 8 * 86400) * 1000", "unixepoch() * 1000"
		switch {
		case d.PG != nil:
			long, now = "now() - interval '8 days'", "now()"
		case d.MySQL != nil:
			long, now = "UTC_TIMESTAMP(6) - INTERVAL 8 DAY", "UTC_TIMESTAMP(6)"
		}
		d.Exec(t, "INSERT INTO inbox VALUES ('billing', 'old', "+long+"), ('billing', 'new', "+now+"), ('other', 'old', "+long+")")

		clitest.Contains(t, clitest.Must(t, d.Env(), "inbox", "forget", "--consumer", "billing", "new", "never", "--dry-run"), "has 1 of 2")
		clitest.Contains(t, clitest.Must(t, d.Env(), "inbox", "forget", "--consumer", "billing", "new", "never"), "forgot 1 of 2")
		prune := func(args ...string) []string {
			return append([]string{"inbox", "prune", "--consumer", "billing"}, args...)
		}
		clitest.Contains(t, clitest.Must(t, d.Env(), prune("--redelivery", "200h")...), "removed 0")
		clitest.Contains(t, clitest.Must(t, d.Env(), prune("--redelivery", "100h")...), "removed 1")

		clitest.Complains(t, d.Env(), clitest.ExitMistake, []string{"say how long the broker can deliver a message again"}, prune()...)
		clitest.Complains(t, d.Env(), clitest.ExitMistake, []string{"keep at least 124h0m0s"}, prune("--redelivery", "100h", "--keep", "100h")...)
		clitest.Complains(t, d.Env(), clitest.ExitMistake, []string{"--consumer is missing", "hint: "}, "inbox", "prune", "--redelivery", "1h")
		d.Exec(t, "DROP TABLE inbox")
		clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"inbox", `hint: run "postrider migrate up" in the consumer's database`}, prune("--redelivery", "1h")...)
	})
}

// Of 7,000 events, the first 500 are too old, and the last 500 have another topic.
func TestInbox_ForgetsWhatAReplaySelects(t *testing.T) {
	t.Parallel()
	producer, consumer := clitest.NewFileDB(t).Migrated(t), clitest.NewFileDB(t).Migrated(t)
	const events = `WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 7000),
		events AS (SELECT n, printf('00000000-0000-4000-8000-%012d', n) AS id, (unixepoch() - iif(n <= 500, 7200, 60)) * 1000 AS at FROM numbers) `
	producer.Exec(t, events+`INSERT INTO outbox_delivered (id, event_id, generation, topic, key, payload, content_type, created_at, queued_at, attempts, delivered_at)
		SELECT n, id, 0, iif(n > 6500, 'bills', 'orders'), '', '{}', '', at, at, 0, at FROM events`)
	consumer.Exec(t, events+`INSERT INTO inbox SELECT 'billing', iif(n % 2, 'postrider/shop ', '') || id, at FROM events
		UNION ALL SELECT 'other', id, at FROM events WHERE n = 1000`)
	forget := func(flags string) []string {
		return append([]string{"inbox", "forget", "--consumer-database", consumer.URL}, strings.Fields(flags)...)
	}
	clitest.Complains(t, producer.Env(), clitest.ExitMistake, []string{"nothing is selected"}, forget("--consumer billing")...)
	clitest.Complains(t, producer.Env(), clitest.ExitMistake, []string{"would select everything"}, forget("--consumer billing --topic= --since 3h")...)
	clitest.Complains(t, producer.Env(), clitest.ExitMistake, []string{`no entry of consumer "biling"`}, forget("--consumer biling --topic bills")...)

	const selected = "--consumer billing --topic orders --since 1h"
	clitest.Contains(t, clitest.Must(t, producer.Env(), forget(selected+" --dry-run")...), "has 6000 of 6000", "nothing was changed")
	out := clitest.Must(t, producer.Env(), forget(selected)...)
	clitest.Contains(t, out, "forgot 6000 of 6000")
	if kept := consumer.Texts(t, "SELECT count(*) FROM inbox"); kept[0] != "1001" {
		t.Errorf("the inbox keeps %s entries", kept[0])
	}
	replay := regexp.MustCompile(`replay --topic orders --since 2\S+Z`).FindString(out)
	clitest.Contains(t, clitest.Must(t, producer.Env(), strings.Fields(replay+" --dry-run")...), "6000 selected")
}
