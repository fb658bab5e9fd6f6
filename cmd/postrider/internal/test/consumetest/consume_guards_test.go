package consumetest

import (
	"context"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// refuseInserts makes an empty table or collection refuse every row.
func refuseInserts(t *testing.T, d clitest.Database, table, column string) {
	t.Helper()
	switch {
	case strings.HasPrefix(d.URL, "mongodb"):
		command := bson.D{{Key: "collMod", Value: table}, {Key: "validator", Value: bson.M{column: "never"}}}
		testutil.Must(t, mongotest.Open(t, d.URL).RunCommand(t.Context(), command).Err())
	case d.IsFile():
		d.Exec(t, "CREATE TRIGGER picky_"+table+" BEFORE INSERT ON "+table+" BEGIN SELECT RAISE(ABORT, 'refused'); END")
	default:
		d.Exec(t, "ALTER TABLE "+table+" ADD CHECK ("+column+" = 'never')")
	}
}

// batchOfOne stores a message, as a dead letter if it has a cause.
func batchOfOne(id, cause string) dbapi.Batch {
	e := outbox.Event{ID: outbox.NewID(), Topic: "received", Headers: map[string]string{"the-place": id}}
	return dbapi.Batch{Consumer: "c", Messages: []dbapi.Message{{ID: id, Rows: []dbapi.Row{{Event: e, Cause: cause}}}}}
}

func withdrawFirst() dbapi.Batch {
	first := func(context.Context, []string) ([]int, error) { return []int{0}, nil }
	return dbapi.Batch{Consumer: "c", Withdraw: &dbapi.Withdrawal{Header: "the-place", Choose: first}}
}

func TestIntake_ARefusedRowFailsItsBatch(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, d clitest.Database) {
		table := openIntake(t, d)
		_, err := table.Store(t.Context(), batchOfOne("waits", ""))
		testutil.Must(t, err)
		mustFail := func(what string, b dbapi.Batch) {
			t.Helper()
			_, failure := table.Store(t.Context(), b)
			waiting, err := table.Backlog(t.Context(), 10)
			testutil.Must(t, err)
			claimed, err := table.Claimed(t.Context(), "c", []string{"new"})
			testutil.Must(t, err)
			if failure == nil || waiting != 1 || len(claimed) > 0 {
				t.Errorf("%s was refused: the error is %v, %d events wait, and the inbox has %q", what, failure, waiting, claimed)
			}
		}
		refuseInserts(t, d, "consume_billing_dead", "cause")
		mustFail("a dead letter", batchOfOne("new", "unfit"))
		mustFail("the copy of a withdrawn event", withdrawFirst())
		if !strings.HasPrefix(d.URL, "mongodb") {
			d.Exec(t, "DELETE FROM inbox")
		}
		refuseInserts(t, d, "inbox", "consumer")
		mustFail("a claim", batchOfOne("new", ""))
	}
	clitest.EachKindWith(t, "mariadb", test)
	t.Run("mongodb", func(t *testing.T) {
		t.Parallel()
		test(t, clitest.Database{URL: testenv.MongoDB(t).Database(t)})
	})
}

func TestRewind_WithdrawsARestoredRowThatIsADeadLetterAlready(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, d clitest.Database) {
		table := openIntake(t, d)
		_, err := table.Store(t.Context(), batchOfOne("1", ""))
		testutil.Must(t, err)
		const columns = "id, event_id, generation, topic, key, content_type, created_at, queued_at, attempts"
		d.Exec(t, "INSERT INTO consume_billing_dead ("+columns+", cause_class, cause) SELECT "+columns+", 'permanent', 'earlier' FROM consume_billing")
		_, err = table.Store(t.Context(), withdrawFirst())
		testutil.Must(t, err)
		left, dead := d.Texts(t, "SELECT id FROM consume_billing"), d.Texts(t, "SELECT cause FROM consume_billing_dead")
		if len(left) > 0 || strings.Join(dead, " ") != "earlier" {
			t.Errorf("%q still wait, and the dead letters have the causes %q", left, dead)
		}
	}
	clitest.EachKindWith(t, "postgres mariadb", test)
	t.Run("mysql", func(t *testing.T) {
		tier.Full(t)
		t.Parallel()
		server := testenv.MySQL(t)
		test(t, clitest.Database{URL: server.Database(t), MySQL: server})
	})
}
