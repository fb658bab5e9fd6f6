//go:build unix

package consumetest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

func TestConsume_Reloads(t *testing.T) {
	t.Parallel()
	d, in, other := clitest.NewFileDB(t), newInflow(t), newInflow(t)
	first, second := newRecordingHandler(t, acceptAll), newRecordingHandler(t, acceptAll)
	file := func(d clitest.Database, from, to, more string) string {
		return fmt.Sprintf("databases: [{url: %q}]\nconsumers: [{name: billing, from: {url: %q}, to: {url: %q}%s}]\n", d.URL, from, to, more)
	}
	r := clitest.StartReloading(t, clitest.PutFile(t, t.TempDir(), "postrider.yaml", file(d, in.url, first.url, "")), "consume", "--migrate")
	r.WaitFor(t, "consumer started")
	r.Reload(t, file(d, in.url+"&typo=1", second.url, ""), "not reloaded", "typo")
	r.Reload(t, file(clitest.NewFileDB(t), in.url, first.url, ", timeout: 5s"), "need a restart", "timeout, databases")
	in.send(t, "order-1", "k", "before")
	first.await(t, r.Running, 1)[0].expect(t, "before", "webhook-id", "urn:shop%20order-1")
	if strings.Contains(r.Errors.String(), "source changed") {
		t.Errorf("an unchanged source was replaced:\n%s", r.Errors)
	}

	r.Reload(t, file(d, other.url, second.url, ", type_from: 'header:kind'"), "source changed")
	other.publish(t, "s", "after", "kind", "paid")
	second.await(t, r.Running, 1)[0].expect(t, "after", "ce-type", "paid")
	r.MustStop(t)
}
