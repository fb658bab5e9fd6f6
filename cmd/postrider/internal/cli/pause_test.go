package cli

import "testing"

func TestPause_IsConfirmedOrNamesAnOlderRelay(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	env := append(d.env(), "POSTRIDER_DATABASES__0__POLL_INTERVAL=10ms", "POSTRIDER_DATABASES__0__SWEEP_INTERVAL=10ms")
	contains(t, must(t, env, "pause", "--topic", "orders", "--json"), `"confirmed": true`)
	d.exec(t, `INSERT INTO outbox_relay (instance, epoch, beat, host, version) VALUES ('old', 1, 1, 'h', 'v');
		UPDATE outbox_lane SET owner = 'old'`)
	r := exits(t, exitFine, env, "pause", "--topic", "bills")
	contains(t, r.out, `topic "bills" is paused, but not every relay has confirmed it`)
	contains(t, r.errors, `relay old on "h" is of an earlier release`)
}

func TestPause_WarnsOfADestinationThatLooksLikeABroker(t *testing.T) {
	t.Parallel()
	env := append(newFileDB(t).migrated(t).env(), "POSTRIDER_BROKERS__0__URL=stdout:")
	for _, name := range []string{"default", "default/*"} {
		contains(t, exits(t, exitFine, env, "pause", "--destination", name).errors, "To stop a whole broker")
	}
	if r := exits(t, exitFine, env, "pause", "--destination", "default/orders"); r.errors != "" {
		t.Errorf("a destination of one broker: %s", r.errors)
	}
}
