package scenariotest

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// The restore undoes the splits of a key's first events, whose copies no fetch has brought yet.
func TestBranches_ASilentRestoreReordersNothing(t *testing.T) {
	t.Parallel()
	for _, read := range []string{relay.ReadPoll, relay.ReadTail} {
		t.Run(read, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				server, err := w.db.Open(t.Context())
				testutil.Must(t, err)
				_, err = onetopic.SetBranches(t.Context(), w.db, "t", []string{"a"})
				testutil.Must(t, err)
				var backup memory.Backup
				n := w.node(func(c fault.Call) fault.Fault {
					switch {
					case c.Method == "Fetch":
						return fault.Fault{Before: time.Second}
					case c.Method == "Split" && c.Number == 1:
						backup = w.db.Backup()
					case c.Method == "Split" && c.Number == 2:
						w.db.Restore(backup, server.Identity)
					}
					return fault.Fault{}
				}, branched(branchTo("a")), func(c *relay.Config) { c.Databases[0].Read = read })
				time.Sleep(10 * time.Second)
				w.write("t", keys(1), 50)
				w.drained(20 * time.Second)
				w.firsts(keys(1), 50)
				if calls := n.in.Calls("Split"); calls < 3 || calls > 20 || n.status().Error != "" {
					t.Errorf("%d splits, %+v", calls, n.status())
				}
			})
		})
	}
}

func TestBranches_ASplitWaitsForTheSettlementOfAnEarlierEvent(t *testing.T) {
	tier.CI(t)
	inBubble(t, func(t *testing.T) {
		w, recovers := newWorld(t, memory.ServerConfig{}), time.Now().Add(time.Minute)
		n := w.reloading(func(c fault.Call) fault.Fault {
			if c.Method == "Settle" && time.Now().Before(recovers) {
				return fault.Fault{Err: errDown}
			}
			return fault.Fault{Before: time.Millisecond}
		}, routed(relay.Route{Destination: "a"}))
		w.put("t", "k", "1")
		time.Sleep(5 * time.Second)
		n.reload(branched(branchTo("a")))
		w.put("t", "k", "2")
		w.put("t", "l", "other")
		time.Sleep(30 * time.Second)
		w.wantAt("a", "1", "other")
		if splits := n.in.Calls("Split"); splits > 3 {
			t.Errorf("%d splits", splits)
		}
		w.drained(time.Minute)
		w.wantAt("a", "1", "other", "2")
		if last := w.db.Delivered()[2]; last.Attempts != 0 || last.LastError != "" {
			t.Errorf("%+v", last)
		}
	})
}
