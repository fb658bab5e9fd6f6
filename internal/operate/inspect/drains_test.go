package inspect_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
)

// slowBroker takes two seconds for each batch.
type slowBroker struct{ driver.Broker }

func (b slowBroker) Publish(ctx context.Context, events []driver.Event) []error {
	time.Sleep(2 * time.Second)
	return b.Broker.Publish(ctx, events)
}

func TestStatusAndWhy_ShowATopicThatWaitsForAFormerBranch(t *testing.T) {
	const waits = `The new events of topic "orders" wait until those for its former branch "old" are delivered`
	former := spec.Route{Formerly: []string{"old"}}
	for name, route := range map[string]spec.Route{"plain": former, "renamed": {Branches: []spec.Branch{{Name: "new", Route: former}}}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db, broker := memory.New(memory.Config{}), memory.NewBroker(memory.ServerConfig{})
				copies, id := naming.CopyTopic("orders", "old"), outbox.NewID()
				_, err := onetopic.SetBranches(t.Context(), db, "orders", []string{"old"})
				testutil.Must(t, err)
				for range 80 {
					db.Insert(storeapi.Row{Key: storeapi.Key{Topic: copies, Key: "k"}})
				}
				db.Insert(storeapi.Row{Key: storeapi.Key{Topic: "orders", Key: "k"}, Ref: storeapi.Ref{EventID: id}})
				for _, host := range []string{"one", "two"} { // only the owner of the key sees progress
					runWith(t, spec.Config{
						Databases: []spec.Database{{Name: "shop", Store: db.Connect(), Batch: 1}}, Brokers: map[string]driver.Broker{"default": slowBroker{broker.Connect()}},
						Routes: []spec.Route{route}, Host: host, Active: 2,
					})
				}
				want := func(when, kind string) {
					t.Helper()
					s, all := statusOf(t, db), inspect.Assessment{LateAfter: time.Minute}
					all.AddStatus(s)
					var got []string
					for _, c := range all.Verdict().Concerns {
						if strings.HasPrefix(c.Text, waits) {
							got = append(got, c.Kind)
						}
					}
					if strings.Join(got, " ") != kind {
						t.Errorf("%s: %+v, want the wait as %q", when, all.Verdict(), kind)
					}
					if s.Narrow("old"); (len(s.StuckDrains(time.Minute)) == 1) != (kind == "stuck") {
						t.Errorf("%s: the failures are %+v", when, s.StuckDrains(time.Minute))
					}
				}

				time.Sleep(90 * time.Second)
				want("during a long drain", "note")
				found, err := outboxOf(db).Find(t.Context(), id.String())
				testutil.Must(t, err)
				reasons, err := outboxOf(db).Why(t.Context(), found[0], nil)
				if testutil.Must(t, err); reasons[0].Code != "former_branch" || slices.ContainsFunc(reasons, func(r inspect.Reason) bool { return r.Code == "unsplit" }) {
					t.Errorf("why: %+v", reasons)
				}

				db.Pause(storeapi.Control{Kind: storeapi.ControlBranch, Name: copies})
				time.Sleep(80 * time.Second)
				want("without progress", "stuck")
				db.Resume(storeapi.ControlBranch, copies)
				time.Sleep(20 * time.Second)
				want("with progress again", "note")
				time.Sleep(2 * time.Minute)
				want("after the drain", "")
			})
		})
	}
}
