package consumetest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestConsume_AMissingSourceShowsInReadinessAndStatus(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		r := startConsumer(t, append(d.Env(), "POSTRIDER_RELAY__LEASE=4s"), "billing", newInflow(t).url+"typo", "stdout:", "--timeout", "1s")
		testutil.Eventually(t, "status names the stream", func() bool {
			return strings.Contains(clitest.Program(t, d.Env(), "status", "--consumer", "billing").Out, "typo")
		})
		clitest.Contains(t, clitest.Exits(t, clitest.ExitFailed, d.Env(), "status", "--consumer", "billing").Errors, "takes no messages")
		if code, body := clitest.Get(t, "http://"+clitest.AdminAddress(t, r)+"/readyz"); code != http.StatusServiceUnavailable || !strings.Contains(body, "source") {
			t.Errorf("/readyz: %d %s", code, body)
		}
	})
}

func TestConsume_HintsNameTheConsumer(t *testing.T) {
	t.Parallel()
	suggested := regexp.MustCompile(`postrider migrate up[^"\n]*`)
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		env := d.Migrated(t).Env()
		for _, args := range []string{"status --consumer b", "doctor --consumer b", "dead list --consumer b", "consume --name b --to stdout: --from " + newInflow(t).url} {
			shown := clitest.Exits(t, clitest.ExitFailed, env, strings.Fields(args)...).Shown()
			clitest.Contains(t, shown, "--consumer b")
			for _, command := range suggested.FindAllString(shown, -1) {
				if !strings.Contains(command, "--consumer b") {
					t.Errorf("%s suggests %q:\n%s", args, command, shown)
				}
			}
		}
	})
}

func TestConsume_SimilarMessagesStayApart(t *testing.T) {
	t.Parallel()
	d, in, h := clitest.NewFileDB(t), newInflow(t), newRecordingHandler(t, acceptAll)
	in.publish(t, "s", "no event", "ce-specversion", "0.3")
	in.publish(t, "s", "no event", "ce-specversion", "0.3")
	in.send(t, "1001", "k", "a", "Host", "shop")
	in.send(t, "1001", "k", "b", "ce-source", "urn:till")
	r := startConsumer(t, d.Env(), "billing", in.url, h.url)
	h.await(t, r, 2)[0].expect(t, "a", "postrider-headers", "Host=shop")
	clitest.AwaitRows(t, d, r, "consume_billing_dead", 2)
	clitest.AwaitRows(t, d, r, "consume_billing", 0)
	clitest.Must(t, d.Env(), "replay", "--id", "id:1001", "--yes", "--consumer", "billing")
	h.await(t, r, 4)[3].expect(t, "b", "ce-generation", "1")
	in.send(t, "1001", "k", "replayed", "ce-generation", "1")
	h.await(t, r, 5)[4].expect(t, "replayed", "webhook-id", "urn:shop%201001")
}

func TestConsume_AnEventThatGetsNoAnswerBecomesADeadLetter(t *testing.T) {
	tier.Full(t) // the relay gathers evidence for about twenty rounds of a second
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		switch r.Header.Get("ce-id") {
		case "closes":
			panic(http.ErrAbortHandler)
		case "hangs":
			<-r.Context().Done()
		}
	}))
	t.Cleanup(server.Close)
	d, in := clitest.NewPG(t), newInflow(t)
	in.send(t, "closes", "a", "")
	in.send(t, "hangs", "b", "")
	r := startConsumer(t, d.Env(), "billing", in.url, server.URL, "--max-attempts", "1", "--timeout", "500ms")
	traffic, limit := time.Tick(100*time.Millisecond), time.After(2*time.Minute)
	for i := 0; len(d.Texts(t, "SELECT key FROM consume_billing_dead")) < 2; i++ {
		select {
		case <-traffic:
			in.send(t, fmt.Sprint("e", i), fmt.Sprint("k", i), "")
		case <-limit:
			t.Fatalf("fewer than two dead letters:\n%s", r.Errors)
		}
	}
	if got := strings.Join(d.Texts(t, "SELECT key FROM consume_billing_dead ORDER BY key"), " "); got != "a b" {
		t.Errorf("dead keys: %s", got)
	}
}
