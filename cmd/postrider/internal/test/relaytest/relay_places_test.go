package relaytest

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
)

func webhookURL(receiver *testenv.WebhookServer, options string) string {
	return receiver.URL() + "?allow_private=127.0.0.1" + options
}

func TestRelay_AnotherBrokerConsumesNothingUntilItsMoveIsConfirmed(t *testing.T) {
	t.Parallel()
	clitest.EachKindWith(t, "postgres", func(t *testing.T, d clitest.Database) {
		env, receiver := d.Migrated(t).Env(), testenv.StartWebhook(t, testenv.WebhookConfig{})
		once := func(broker string, more ...string) clitest.Result {
			clitest.InsertEvent(t, d, "outbox", "1")
			return clitest.Program(t, append(more, env...), "relay", "--once", "--broker", broker)
		}
		for _, broker := range []string{"stdout:", webhookURL(receiver, "")} {
			if r := once(broker); r.Code != clitest.ExitFine {
				t.Fatalf("%s: %+v", broker, r)
			}
		}

		refused := once("stdout:")
		step := regexp.MustCompile(`--dry-run.*(POSTRIDER_RELAY__CONFIRM_MOVE=\S+)`).FindStringSubmatch(refused.Errors)
		if refused.Code != clitest.ExitFailed || step == nil || strings.Contains(refused.Out, "specversion") {
			t.Fatalf("a look with --once: %+v", refused)
		}
		clitest.Contains(t, clitest.Must(t, env, "status"), "pending 1")
		clitest.Contains(t, clitest.Exits(t, clitest.ExitFailed, env, "doctor", "--broker", "stdout:").Out, "action (places)", step[1])
		if doctor := clitest.Program(t, append(env, step[1]), "doctor", "--broker", "stdout:"); strings.Contains(doctor.Out, "(places)") {
			t.Errorf("doctor ignores the confirmation: %s", doctor.Out)
		}
		clitest.Contains(t, once("stdout:", step[1]).Shown(), "delivered 2")
		clitest.Contains(t, once(webhookURL(receiver, "")).Shown(), "delivered 1")
	})
}

func TestRelay_AnotherAddressStandsByUnlessEachRelayHasItsOwn(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	first, second := testenv.StartWebhook(t, testenv.WebhookConfig{}), testenv.StartWebhook(t, testenv.WebhookConfig{})
	right := clitest.StartRelay(t, d.Env(), "--broker", webhookURL(first, ""))
	clitest.InsertEvent(t, d, "outbox", "1")
	clitest.AwaitRows(t, d, right, "outbox_place", 1)

	stray := clitest.StartRelay(t, d.Env(), "--broker", webhookURL(second, ""))
	stray.WaitFor(t, "stopped for a minute")
	right.MustStop(t)
	clitest.InsertEvent(t, d, "outbox", "2")
	if code, body := clitest.Get(t, "http://"+clitest.AdminAddress(t, stray)+"/readyz"); code != http.StatusServiceUnavailable {
		t.Errorf("/readyz: %d %s", code, body)
	}
	var status clitest.Result
	clitest.Eventually(t, func() bool {
		status = clitest.Program(t, d.Env(), "status")
		return status.Code == clitest.ExitFailed && strings.Contains(status.Out, "has another broker than the outbox")
	}, func() string { return status.Out + status.Errors })
	clitest.Contains(t, status.Out, "pending 1", "relay.confirm_move", "own_address")
	stray.MustStop(t)

	clitest.Must(t, d.Env(), "relay", "--once", "--broker", webhookURL(second, "&own_address=true"))
	if a, b := len(first.Kept()), len(second.Kept()); a == 0 || b == 0 {
		t.Errorf("the receivers have %d and %d requests", a, b)
	}
	clitest.Complains(t, d.Env(), clitest.ExitMistake, []string{"own_address"}, "relay", "--once", "--broker", webhookURL(second, "&own_address=yes"))
}
