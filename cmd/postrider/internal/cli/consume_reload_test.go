//go:build unix

package cli

import (
	"fmt"
	"strings"
	"testing"
)

func TestConsume_Reloads(t *testing.T) {
	t.Parallel()
	d, in, other := newFileDB(t), newInflow(t), newInflow(t)
	first, second := newRecordingHandler(t, acceptAll), newRecordingHandler(t, acceptAll)
	file := func(d database, from, to, more string) string {
		return fmt.Sprintf("databases: [{url: %q}]\nconsumers: [{name: billing, from: {url: %q}, to: {url: %q}%s}]\n", d.url, from, to, more)
	}
	r := startReloading(t, putFile(t, t.TempDir(), "postrider.yaml", file(d, in.url, first.url, "")), "consume", "--migrate")
	r.waitFor(t, "consumer started")
	r.reload(t, file(d, in.url+"&typo=1", second.url, ""), "not reloaded", "typo")
	r.reload(t, file(newFileDB(t), in.url, first.url, ", timeout: 5s"), "need a restart", "timeout, databases")
	in.send(t, "order-1", "k", "before")
	first.await(t, r.running, 1)[0].expect(t, "before", "webhook-id", "urn:shop%20order-1")
	if strings.Contains(r.errors.String(), "source changed") {
		t.Errorf("an unchanged source was replaced:\n%s", r.errors)
	}

	r.reload(t, file(d, other.url, second.url, ", type_from: 'header:kind'"), "source changed")
	other.publish(t, "s", "after", "kind", "paid")
	second.await(t, r.running, 1)[0].expect(t, "after", "ce-type", "paid")
	r.mustStop(t)
}
