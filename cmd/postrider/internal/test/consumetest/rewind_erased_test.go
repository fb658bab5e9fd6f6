package consumetest

import (
	"slices"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/wire"
)

func TestRewind_PassesOverErasedEvents(t *testing.T) {
	t.Parallel()
	eachIntake(t, "", func(t *testing.T, env []string, table dbapi.Intake) {
		in, h := newInflow(t), newRecordingHandler(t, acceptAll)
		run := func(args ...string) clitest.Result {
			return clitest.Program(t, env, append(args, "--consumer", "billing")...)
		}
		awaitBacklog := func(r clitest.Running, want int) {
			t.Helper()
			clitest.Eventually(t, func() bool {
				n, err := table.Backlog(t.Context(), 10)
				return err == nil && n == want
			}, r.Errors.String)
		}
		r := startConsumer(t, env, "billing", in.url, h.url)
		in.send(t, "placed", "7", "erased", wire.OutboxTopic, "orders")
		in.send(t, "supplied", "7", "other topic", wire.OutboxTopic, "supplier.orders")
		in.send(t, "old", "7", "erased by the broker's name")
		in.send(t, "visit", "7", "kept")
		h.await(t, r, 4)
		awaitBacklog(r, 0)
		clitest.Must(t, env, "pause", "--consumer", "billing")
		in.send(t, "deleted", "7", "waits", wire.OutboxTopic, "orders")
		awaitBacklog(r, 1)
		r.MustStop(t)
		in.send(t, "unread", "7", "first reading", wire.OutboxTopic, "orders")

		clitest.Contains(t, run("erase", "orders", "7", "--yes").Shown(), "removed delivered=1", "1 waiting events are left")
		rewind := []string{"rewind", "--from", in.url, "--since", "1h", "--yes", "--keep-topic", in.stream + ".visit"}
		if refused := run(rewind...); refused.Code != clitest.ExitMistake {
			t.Fatalf("exit %d\n%s", refused.Code, refused.Shown())
		} else {
			clitest.Contains(t, refused.Errors, in.stream+".old", "nothing was rewound", "--keep-topic")
		}
		clitest.Contains(t, run("erase", in.stream+".old", "7", "--keep-topic", "*", "--yes").Out, "nothing is left")
		clitest.Contains(t, run(rewind...).Shown(), "rewound 1 partition")

		clitest.Must(t, env, "resume", "--consumer", "billing")
		r = startConsumer(t, env, "billing", in.url, h.url)
		var got []string
		for _, request := range h.await(t, r, 8)[4:] {
			got = append(got, request.body)
		}
		if want := []string{"waits", "other topic", "kept", "first reading"}; !slices.Equal(got, want) {
			t.Errorf("after the rewind, the handler got %q, want %q", got, want)
		}
	})
}
