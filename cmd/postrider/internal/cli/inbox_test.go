package cli

import (
	"regexp"
	"strings"
	"testing"
)

func TestInbox_PruneAndForget(t *testing.T) {
	t.Parallel()
	eachKindWith(t, "postgres", func(t *testing.T, d database) {
		must(t, d.env(), "migrate", "up")
		long, now := "(unixepoch() - 8 * 86400) * 1000", "unixepoch() * 1000"
		switch {
		case d.pg != nil:
			long, now = "now() - interval '8 days'", "now()"
		case d.my != nil:
			long, now = "UTC_TIMESTAMP(6) - INTERVAL 8 DAY", "UTC_TIMESTAMP(6)"
		}
		d.exec(t, "INSERT INTO inbox VALUES ('billing', 'old', "+long+"), ('billing', 'new', "+now+"), ('other', 'old', "+long+")")

		contains(t, must(t, d.env(), "inbox", "forget", "--consumer", "billing", "new", "never", "--dry-run"), "has 1 of 2")
		contains(t, must(t, d.env(), "inbox", "forget", "--consumer", "billing", "new", "never"), "forgot 1 of 2")
		prune := func(args ...string) []string {
			return append([]string{"inbox", "prune", "--consumer", "billing"}, args...)
		}
		contains(t, must(t, d.env(), prune("--redelivery", "200h")...), "removed 0")
		contains(t, must(t, d.env(), prune("--redelivery", "100h")...), "removed 1")

		complains(t, d.env(), exitMistake, []string{"say how long the broker can deliver a message again"}, prune()...)
		complains(t, d.env(), exitMistake, []string{"keep at least 124h0m0s"}, prune("--redelivery", "100h", "--keep", "100h")...)
		complains(t, d.env(), exitMistake, []string{"--consumer is missing", "hint: "}, "inbox", "prune", "--redelivery", "1h")
		d.exec(t, "DROP TABLE inbox")
		complains(t, d.env(), exitFailed, []string{"inbox", `hint: run "postrider migrate up" in the consumer's database`}, prune("--redelivery", "1h")...)
	})
}

// Of 7,000 events, the first 500 are too old, and the last 500 have another topic.
func TestInbox_ForgetsWhatAReplaySelects(t *testing.T) {
	t.Parallel()
	producer, consumer := newFileDB(t).migrated(t), newFileDB(t).migrated(t)
	const events = `WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 7000),
		events AS (SELECT n, printf('00000000-0000-4000-8000-%012d', n) AS id, (unixepoch() - iif(n <= 500, 7200, 60)) * 1000 AS at FROM numbers) `
	producer.exec(t, events+`INSERT INTO outbox_delivered (id, event_id, generation, topic, key, payload, content_type, created_at, queued_at, attempts, delivered_at)
		SELECT n, id, 0, iif(n > 6500, 'bills', 'orders'), '', '{}', '', at, at, 0, at FROM events`)
	consumer.exec(t, events+`INSERT INTO inbox SELECT 'billing', iif(n % 2, 'postrider/shop ', '') || id, at FROM events
		UNION ALL SELECT 'other', id, at FROM events WHERE n = 1000`)
	forget := func(flags string) []string {
		return append([]string{"inbox", "forget", "--consumer-database", consumer.url}, strings.Fields(flags)...)
	}
	complains(t, producer.env(), exitMistake, []string{"nothing is selected"}, forget("--consumer billing")...)
	complains(t, producer.env(), exitMistake, []string{"would select everything"}, forget("--consumer billing --topic= --since 3h")...)
	complains(t, producer.env(), exitMistake, []string{`no entry of consumer "biling"`}, forget("--consumer biling --topic bills")...)

	const selected = "--consumer billing --topic orders --since 1h"
	contains(t, must(t, producer.env(), forget(selected+" --dry-run")...), "has 6000 of 6000", "nothing was changed")
	out := must(t, producer.env(), forget(selected)...)
	contains(t, out, "forgot 6000 of 6000")
	if kept := consumer.texts(t, "SELECT count(*) FROM inbox"); kept[0] != "1001" {
		t.Errorf("the inbox keeps %s entries", kept[0])
	}
	replay := regexp.MustCompile(`replay --topic orders --since 2\S+Z`).FindString(out)
	contains(t, must(t, producer.env(), strings.Fields(replay+" --dry-run")...), "6000 selected")
}
