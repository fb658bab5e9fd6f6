package consumetest

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func bodiesOf(requests []handledRequest) string {
	var bodies []string
	for _, r := range requests {
		bodies = append(bodies, r.body)
	}
	return strings.Join(bodies, " ")
}

func TestConsume_EachBranchHasItsOwnOrderAndFailures(t *testing.T) {
	t.Parallel()
	var up atomic.Bool
	d, in, out := clitest.NewFileDB(t), newInflow(t), newInflow(t)
	picky := newRecordingHandler(t, func(body string) int {
		return map[bool]int{true: http.StatusInternalServerError, false: http.StatusOK}[body == "1"]
	})
	late := newRecordingHandler(t, func(string) int {
		return map[bool]int{true: http.StatusOK, false: http.StatusServiceUnavailable}[up.Load()]
	})
	broker, _, _ := strings.Cut(out.url, "?")
	env := append(d.Env(), "POSTRIDER_CONFIG="+consumerFile(t, fmt.Sprintf(`drop: true, branches: [
		{name: picky, type: placed, max_attempts: 1}, {name: late, type: placed, to: {url: %q}},
		{name: a, type: placed, to: {url: %q}, destination: %s.a}, {name: b, type: placed, to: {url: %[2]q}, destination: %[3]s.b}]`, late.url, broker, out.stream)))
	r := startConsumer(t, env, "billing", in.url, picky.url)
	in.send(t, "unwanted", "k", "noise", "ce-type", "other")
	for n := range 3 {
		in.send(t, fmt.Sprint("order-", n), "k", strconv.Itoa(n))
	}
	if got := bodiesOf(picky.await(t, r, 2)); got != "0 2" {
		t.Errorf("the handler that rejects an event accepted %s", got)
	}
	up.Store(true)
	requests := late.await(t, r, 3)
	if got := bodiesOf(requests); got != "0 1 2" {
		t.Errorf("the handler that was down accepted %s", got)
	}
	requests[0].expect(t, "0", "webhook-id", "urn:shop%20order-0")
	clitest.Eventually(t, func() bool { return len(d.Texts(t, "SELECT id FROM consume_billing")) == 0 }, r.Errors.String)
	r.MustStop(t)

	stream, err := out.js.Stream(t.Context(), out.stream)
	testutil.Must(t, err)
	if n := stream.CachedInfo().State.Msgs; n != 6 {
		t.Errorf("the stream of two branches has %d messages, want 6", n)
	}
	if dead := d.Texts(t, "SELECT topic FROM consume_billing_dead"); !slices.Equal(dead, []string{naming.CopyTopic(consume.Topic, "picky")}) {
		t.Errorf("dead letters of %q", dead)
	}
	if dropped := d.Texts(t, "SELECT payload FROM consume_billing_delivered WHERE last_error = '"+storeapi.DroppedNote+"'"); !slices.Equal(dropped, []string{"noise"}) {
		t.Errorf("dropped %q", dropped)
	}
}

func TestConsume_AHandlerThatIsDownDelaysNoOther(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const limit = 5
	d, in, h := clitest.NewFileDB(t), newInflow(t), newRecordingHandler(t, acceptAll)
	env := append(d.Env(), "POSTRIDER_CONFIG="+consumerFile(t, fmt.Sprintf(`branches: [{name: down, to: {url: "http://%s"}}, {name: up}]`, clitest.ClosedPort(t))))
	r := startConsumer(t, env, "billing", in.url, h.url, "--max-backlog", strconv.Itoa(limit))
	for n := range 10 * limit {
		in.send(t, fmt.Sprint("order-", n), "k", strconv.Itoa(n))
		h.await(t, r, n+1)
	}
	r.MustStop(t)
}

func TestIntake_CountsTheBacklogOfEachBranch(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	count := func(t *testing.T, table dbapi.Intake) {
		for branch, want := range map[string][2]int{"a": {2, 3}, "b": {1, 1}, "none": {0, 0}} {
			for i, limit := range []int{2, 10} {
				if n, err := table.TopicBacklog(t.Context(), naming.CopyTopic(consume.Topic, branch), limit); n != want[i] || err != nil {
					t.Errorf("branch %s up to %d: %d, want %d; %v", branch, limit, n, want[i], err)
				}
			}
		}
	}
	topics := []string{"a", "a", "a", "b", "ab"}
	fill := func(t *testing.T, d clitest.Database) dbapi.Intake {
		table, batch := openIntake(t, d), dbapi.Batch{Consumer: "c"}
		for i, topic := range topics {
			row := dbapi.Row{Event: outbox.Event{ID: outbox.NewID(), Topic: topic, Headers: map[string]string{}}}
			batch.Messages = append(batch.Messages, dbapi.Message{ID: strconv.Itoa(i), Rows: []dbapi.Row{row}})
		}
		_, err := table.Store(t.Context(), batch)
		testutil.Must(t, err)
		return table
	}
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		table := fill(t, d)
		for _, topic := range topics {
			d.Exec(t, "UPDATE consume_billing SET topic = '"+naming.CopyTopic(consume.Topic, topic)+"' WHERE topic = '"+topic+"'")
		}
		d.Exec(t, "UPDATE consume_billing SET held = 'behind' WHERE id < 3")
		count(t, table)
	})
	t.Run("mongodb", func(t *testing.T) {
		t.Parallel()
		d := clitest.Database{URL: testenv.MongoDB(t).Database(t)}
		table, events := fill(t, d), mongotest.Open(t, d.URL).Collection("consume_billing")
		for i, topic := range topics {
			set := bson.M{"topic": naming.CopyTopic(consume.Topic, topic)}
			if i < 2 {
				set["held"] = "behind"
			}
			_, err := events.UpdateOne(t.Context(), bson.M{"topic": topic}, bson.M{"$set": set})
			testutil.Must(t, err)
		}
		count(t, table)
	})
}

func TestRewind_AppliesToEachBranchAndLosesNoCopy(t *testing.T) {
	t.Parallel()
	d, s := clitest.NewFileDB(t), jetStreamLog(t)
	storeLog(t, d, openIntake(t, d), s, 2, 4)
	const columns = "event_id, key, type, content_type, headers, payload"
	for _, branch := range []string{"old", "gone"} {
		d.Exec(t, "INSERT INTO consume_billing (topic, "+columns+") SELECT '"+naming.CopyTopic(consume.Topic, branch)+"', "+columns+
			" FROM consume_billing WHERE topic = 'received' ORDER BY id")
	}
	d.Exec(t, "DELETE FROM consume_billing WHERE topic = 'received'")
	_, said := rewindAll(t, d, s)
	clitest.Contains(t, said, "2 waiting events")

	h := newRecordingHandler(t, acceptAll)
	env := append(d.Env(), "POSTRIDER_CONFIG="+consumerFile(t, "branches: [{name: renamed, formerly: old}, {name: gone, retired: true}]"))
	r := startConsumer(t, env, "billing", s.url, h.url)
	if got := bodiesOf(h.await(t, r, 4)); got != "0 1 2 3" {
		t.Errorf("the handler got %s", got)
	}
	r.MustStop(t)
	gone := naming.CopyTopic(consume.Topic, "gone")
	if dead := d.Texts(t, "SELECT topic FROM consume_billing_dead"); !slices.Equal(dead, []string{gone, gone}) {
		t.Errorf("dead letters of %q, want those of the retired branch", dead)
	}
}

func TestRewind_WithdrawsTheCopiesOfASplitThatItHasMissed(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	clitest.EachServer(t, func(t *testing.T, d clitest.Database) {
		table := openIntake(t, d)
		row := dbapi.Row{Event: outbox.Event{ID: outbox.NewID(), Topic: consume.Topic, Headers: map[string]string{"the-place": "0"}}}
		_, err := table.Store(t.Context(), dbapi.Batch{Consumer: "c", Messages: []dbapi.Message{{ID: "1", Rows: []dbapi.Row{row}}}})
		testutil.Must(t, err)
		split := false
		_, err = table.Store(t.Context(), dbapi.Batch{Consumer: "c", Withdraw: &dbapi.Withdrawal{
			Header: "the-place", Choose: func(context.Context, []string) ([]int, error) {
				if !split {
					split = true
					d.Exec(t, "INSERT INTO consume_billing (topic, event_id, headers) SELECT 'copy', event_id, headers FROM consume_billing;\n"+
						"DELETE FROM consume_billing WHERE topic = 'received'")
				}
				return []int{0}, nil
			},
		}})
		testutil.Must(t, err)
		if left, dead := d.Texts(t, "SELECT topic FROM consume_billing"), d.Texts(t, "SELECT topic FROM consume_billing_dead"); len(left) > 0 || !slices.Equal(dead, []string{"copy"}) {
			t.Errorf("%q still wait, and %q are withdrawn", left, dead)
		}
	})
}
