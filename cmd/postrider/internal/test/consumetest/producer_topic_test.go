package consumetest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/wire"
)

func TestOutboxTopic_GivesWayAtTheSizeLimit(t *testing.T) {
	t.Parallel()
	for _, format := range []string{wire.CloudEvents, wire.Structured} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			d, in, h := clitest.NewFileDB(t).Migrated(t), newInflow(t), newRecordingHandler(t, acceptAll)
			_, err := in.js.UpdateStream(t.Context(), jetstream.StreamConfig{Name: in.stream, Subjects: []string{in.stream + ".>"}, MaxMsgSize: 1000})
			testutil.Must(t, err)
			topic := strings.Repeat("t", 255)
			fitsOnlyWithout := `"` + strings.Repeat("x", 550) + `"`
			for _, payload := range []string{fitsOnlyWithout, "1", fitsOnlyWithout, "2"} {
				clitest.Must(t, d.Env(), "write", "--topic", topic, "--type", "t", "--key", "k", "--payload", payload)
			}
			routes := clitest.PutFile(t, t.TempDir(), "postrider.yaml", fmt.Sprintf("routes: [{destination: %s.all, format: %s}]", in.stream, format))
			server, _, _ := strings.Cut(in.url, "?")
			clitest.Must(t, d.Env(), "relay", "--once", "--config", routes, "--broker", server)

			got := h.await(t, startConsumer(t, d.Env(), "billing", in.url, h.url), 4)
			got[0].expect(t, fitsOnlyWithout, wire.OutboxTopic, "")
			got[1].expect(t, "1", wire.OutboxTopic, topic, "postrider-topic", in.stream+".all")
			got[2].expect(t, fitsOnlyWithout, wire.OutboxTopic, "")
			got[3].expect(t, "2", wire.OutboxTopic, topic)
		})
	}
}
