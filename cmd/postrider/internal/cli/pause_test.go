package cli

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
)

func TestPause_SaysWhyItIsNotConfirmed(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	env := d.env()
	if out := must(t, env, "pause", "--topic", "orders", "--json"); !strings.Contains(out, `"no_relay": true`) || strings.Contains(out, `"confirmed"`) {
		t.Errorf("without a relay: %s", out)
	}
	contains(t, must(t, env, "pause", "--topic", "mails"), `topic "mails" is paused, but no relay was seen`)
}

func TestPause_FailsIfARelayDoesNotConfirm(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newFileDB(t).migrated(t)
	d.exec(t, `INSERT INTO outbox_relay (instance, epoch, beat, host, version) VALUES ('old', 1, 1, 'h', 'v');
		UPDATE outbox_lane SET owner = 'old'`)
	r := exits(t, exitFailed, d.env(), "pause", "--topic", "bills")
	contains(t, r.out, `topic "bills" is paused, but not every relay has confirmed it`)
	contains(t, r.errors, "is stored", `from relay old on "h"`)
}

func TestPause_WarnsOfADestinationThatLooksLikeABroker(t *testing.T) {
	t.Parallel()
	env := append(newFileDB(t).migrated(t).env(), "POSTRIDER_BROKERS__0__URL=stdout:")
	for _, name := range []string{"default", "default/*"} {
		contains(t, exits(t, exitFine, env, "pause", "--destination", name).errors, "To stop a whole broker")
	}
	if r := exits(t, exitFine, env, "pause", "--destination", "default/orders"); strings.Count(r.errors, "\n") != 1 || !strings.Contains(r.errors, "no relay") {
		t.Errorf("a destination of one broker: %s", r.errors)
	}
}

func TestPause_WarnsOfATopicThatNoDatabaseHas(t *testing.T) {
	t.Parallel()
	shop, bank := newFileDB(t).migrated(t), newFileDB(t).migrated(t)
	must(t, bank.env(), "write", "--topic", "bills", "--payload", "1")
	env := []string{"POSTRIDER_CONFIG=" + putFile(t, t.TempDir(), "postrider.yaml", `
databases: [{name: shop, url: "`+shop.url+`"}, {name: bank, url: "`+bank.url+`"}]
brokers: [{url: "stdout:"}]
routes: [{topic: orders}]`)}
	for topic, warns := range map[string]bool{"orders": false, "bills": false, "ordres": true} {
		r := exits(t, exitFine, env, "pause", "--topic", topic, "--json")
		if strings.Contains(r.errors, "check the name") != warns || strings.Contains(r.out, "check the name") != warns {
			t.Errorf("%s: %s", topic, r.shown())
		}
	}
}
