package cli

import "testing"

func TestInbox_PruneAndForget(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		must(t, d.env(), "migrate", "up")
		long, now := "(unixepoch() - 8 * 86400) * 1000", "unixepoch() * 1000"
		switch {
		case d.pg != nil:
			long, now = "now() - interval '8 days'", "now()"
		case d.my != nil:
			long, now = "UTC_TIMESTAMP(6) - INTERVAL 8 DAY", "UTC_TIMESTAMP(6)"
		}
		d.exec(t, "INSERT INTO inbox VALUES ('billing', 'old', "+long+"), ('billing', 'new', "+now+"), ('other', 'old', "+long+")")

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
