package operatortest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestPause_SaysWhyItIsNotConfirmed(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	env := d.Env()
	if out := clitest.Must(t, env, "pause", "--topic", "orders", "--json"); !strings.Contains(out, `"no_relay": true`) || strings.Contains(out, `"confirmed"`) {
		t.Errorf("without a relay: %s", out)
	}
	clitest.Contains(t, clitest.Must(t, env, "pause", "--topic", "mails"), `topic "mails" is paused, but no relay was seen`)
}

func TestPause_FailsIfARelayDoesNotConfirm(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	d.Exec(t, fmt.Sprintf(`INSERT INTO outbox_relay (instance, epoch, beat, host, version) VALUES ('old', 1, %d, 'h', 'v');
		UPDATE outbox_lane SET owner = 'old'`, time.Now().Add(time.Hour).UnixMilli()*2)) // a heartbeat that stays fresh
	r := clitest.Exits(t, clitest.ExitFailed, d.Env(), "pause", "--topic", "bills")
	clitest.Contains(t, r.Out, `topic "bills" is paused, but not every relay has confirmed it`)
	clitest.Contains(t, r.Errors, "is stored", `from relay old on "h"`)
}

func TestPause_WarnsOfADestinationThatLooksLikeABroker(t *testing.T) {
	t.Parallel()
	env := append(clitest.NewFileDB(t).Migrated(t).Env(), "POSTRIDER_BROKERS__0__URL=stdout:")
	for _, name := range []string{"default", "default/*"} {
		clitest.Contains(t, clitest.Exits(t, clitest.ExitFine, env, "pause", "--destination", name).Errors, "To stop a whole broker")
	}
	if r := clitest.Exits(t, clitest.ExitFine, env, "pause", "--destination", "default/orders"); strings.Count(r.Errors, "\n") != 1 || !strings.Contains(r.Errors, "no relay") {
		t.Errorf("a destination of one broker: %s", r.Errors)
	}
}

func TestPause_WarnsOfATopicThatNoDatabaseHas(t *testing.T) {
	t.Parallel()
	shop, bank := clitest.NewFileDB(t).Migrated(t), clitest.NewFileDB(t).Migrated(t)
	clitest.Must(t, bank.Env(), "write", "--topic", "bills", "--payload", "1")
	env := []string{"POSTRIDER_CONFIG=" + clitest.PutFile(t, t.TempDir(), "postrider.yaml", `
databases: [{name: shop, url: "`+shop.URL+`"}, {name: bank, url: "`+bank.URL+`"}]
brokers: [{url: "stdout:"}]
routes: [{topic: orders}]`)}
	for topic, warns := range map[string]bool{"orders": false, "bills": false, "ordres": true} {
		r := clitest.Exits(t, clitest.ExitFine, env, "pause", "--topic", topic, "--json")
		if strings.Contains(r.Errors, "check the name") != warns || strings.Contains(r.Out, "check the name") != warns {
			t.Errorf("%s: %s", topic, r.Shown())
		}
	}
}
