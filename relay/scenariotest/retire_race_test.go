package scenariotest

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/branchrecord"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// contested is a world in which something happens just before each change of a record by an operator.
type contested struct {
	*world
	meanwhile func()
}

func newContested(t *testing.T) *contested {
	c := &contested{world: newWorld(t, memory.ServerConfig{}), meanwhile: func() {}}
	c.db = memory.New(memory.Config{Hook: func(_ context.Context, method string, done bool) error {
		if method == "ReplaceRecord" && !done {
			c.meanwhile()
		}
		return nil
	}})
	return c
}

func (c *contested) record(topic string, entries ...string) {
	c.db.Pause(onetopic.Record(topic, entries))
}

func (c *contested) wantRecord(topic string, entries ...string) {
	c.t.Helper()
	want := onetopic.Record(topic, entries).Reason
	if !slices.ContainsFunc(c.db.Controls(), func(r storeapi.Control) bool { return r.Name == topic && r.Reason == want }) {
		c.t.Errorf("the records are %v, want %q for %s", c.db.Controls(), want, topic)
	}
}

func (c *contested) audited(action string) (n int) {
	entries, err := operate.New(c.db.OperatorBackend(), false).Audit(c.t.Context(), 0, 100)
	testutil.Must(c.t, err)
	for _, e := range entries {
		if e.Action == action {
			n++
		}
	}
	return n
}

// A deploy gives each topic a further branch, just before the command changes its record.
func TestRetire_KeepsWhatARelayRecordsMeanwhile(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, calls := newContested(t), 0
		var topics []string
		for i := range 60 {
			topics = append(topics, fmt.Sprintf("t%02d", i))
			c.record(topics[i], "a", "b")
		}
		c.meanwhile = func() {
			if calls%2 == 0 {
				c.record(topics[calls/2], "a", "b", "c")
			}
			calls++
		}
		done, err := c.tryRetire(ofB)
		if err != nil || len(done) != len(topics) || c.audited("retire") != len(topics) {
			t.Fatalf("%d of %d topics are done, and %d in the audit: %v", len(done), len(topics), c.audited("retire"), err)
		}
		for i, topic := range topics {
			c.wantRecord(topic, "a", "b", branchrecord.Retired("b"), "c")
			if done[i].Topic != topic || !done[i].Changed {
				t.Errorf("the result for %s is %+v", topic, done[i])
			}
		}
	})
}

// What the command knows of the relays is from before the deploy, so it cannot decide about other branches.
func TestRetire_FailsIfADeployChangesItsSelectionMeanwhile(t *testing.T) {
	t.Parallel()
	for name, deployed := range map[string][]string{"adds a branch": {"a", "b", "c"}, "removes a branch": {"a"}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := newContested(t)
				c.record("orders", "a", "b")
				c.meanwhile = func() {
					c.record("orders", deployed...)
					c.meanwhile = func() {}
				}
				done, err := c.tryRetire(operate.Retirement{Stances: func(_, branch string) []operate.Stance {
					return []operate.Stance{{Has: branch != "c", Lacks: branch == "c"}}
				}})
				if relay.HintOf(err) != "repeat the command" || len(done) > 0 {
					t.Errorf("%v, %v", done, err)
				}
				c.wantRecord("orders", deployed...)
			})
		})
	}
}

// The command would report a permission, while the record says that the branch is retired.
func TestRetire_FailsIfOnlyItsEffectChangesMeanwhile(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newContested(t)
		c.record("orders", "a", "b")
		c.meanwhile = func() {
			c.record("orders", "a", "b:retired")
			c.meanwhile = func() {}
		}
		done, err := c.tryRetire(operate.Retirement{Stances: func(_, branch string) []operate.Stance {
			return []operate.Stance{
				{Has: true},
				{Has: branch != "b", Lacks: branch == "b"},
			}
		}})
		if relay.HintOf(err) != "repeat the command" || len(done) > 0 {
			t.Errorf("%v, %v", done, err)
		}
	})
}

func TestRetire_FailsIfTheRecordKeepsChanging(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, calls := newContested(t), 0
		c.record("orders", "a", "b")
		c.meanwhile = func() {
			calls++
			c.record("orders", "a", "b", fmt.Sprint("c", calls))
		}
		done, err := c.tryRetire(ofB)
		if relay.HintOf(err) != "repeat the command" || len(done) > 0 || c.audited("retire") > 0 {
			t.Errorf("%v, %v", done, err)
		}
	})
}
