package consumetest

import (
	"net/http"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

func TestConsume_ARefusedMessageHoldsItsKeyUntilTheSettingIsCorrected(t *testing.T) {
	t.Parallel()
	d, in, h := clitest.NewFileDB(t), newInflow(t), newRecordingHandler(t, acceptAll)
	in.publish(t, "a", `{"n":1}`)
	in.publish(t, "a", `{"n":2,"id":2}`)
	in.publish(t, "b", `{"n":3,"id":3}`)
	r := startConsumer(t, d.Env(), "billing", in.url, h.url, "--config", consumerFile(t, "on_failure: block, id_from: 'json:id'"))
	h.await(t, r, 1)[0].expect(t, `{"n":3,"id":3}`, "ce-id", "3", "ce-type", in.stream+".b", "content-type", "application/json")
	clitest.AwaitRows(t, d, r, "consume_billing WHERE held = 'blocked' AND last_error LIKE '%id_from%'", 1)
	r.MustStop(t)

	clitest.Must(t, d.Env(), "retry", "--topic", "received", "--yes", "--consumer", "billing")
	got := h.await(t, startConsumer(t, d.Env(), "billing", in.url, h.url, "--config", consumerFile(t, "id_from: 'json:n'")), 3)
	got[1].expect(t, `{"n":1}`, "ce-id", "1", "postrider-topic", in.stream+".a", "postrider-refused", "")
	got[2].expect(t, `{"n":2,"id":2}`)
	clitest.Contains(t, clitest.Exits(t, clitest.ExitMistake, d.Env(), "consume", "--config", consumerFile(t, "key_from: order.id")).Shown(), "key_from", "json:PATH")
}

func TestConsume_EventsThatWaitDuringAnUpgradeKeepTheirOrder(t *testing.T) {
	t.Parallel()
	eachIntake(t, "postgres", func(t *testing.T, env []string, table dbapi.Intake) {
		// This is the claim and the row of a version that ordered by the subject.
		_, err := table.Store(t.Context(), dbapi.Batch{Consumer: "consume:billing", Messages: []dbapi.Message{{ID: "urn:shop 1", Rows: []dbapi.Row{{Event: outbox.Event{
			ID: outbox.NewID(), Topic: "received", Key: "invoice", ContentType: "text/plain", Payload: []byte("old"),
			Headers: map[string]string{"ce-id": "1", "ce-source": "urn:shop", "ce-subject": "invoice", "ce-partitionkey": "account"},
		}}}}}})
		testutil.Must(t, err)
		released := false
		in, h := newInflow(t), newRecordingHandler(t, func(body string) int {
			if released = released || body == "other"; body == "old" && !released {
				return http.StatusUnprocessableEntity
			}
			return http.StatusOK
		})
		in.send(t, "1", "invoice", "redelivered", "ce-partitionkey", "account")
		in.send(t, "2", "invoice", "new", "ce-partitionkey", "account")
		in.send(t, "3", "receipt", "other", "ce-partitionkey", "account")
		got := h.await(t, startConsumer(t, env, "billing", in.url, h.url), 3)
		for i, want := range []string{"other", "old", "new"} {
			got[i].expect(t, want)
		}
	})
}

func TestConsume_AFailureNamesTheOriginalTopic(t *testing.T) {
	t.Parallel()
	in, h := newInflow(t), newRecordingHandler(t, func(string) int { return http.StatusNotFound })
	in.publish(t, "refunds", "1")
	r := startConsumer(t, clitest.NewFileDB(t).Env(), "billing", in.url, h.url+"/{destination}")
	r.WaitFor(t, "answered 404")
	clitest.Contains(t, r.Errors.String(), "destination="+in.stream+`.refunds error="webhook: answered 404`)
}
