package operate_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted"
)

// refuseInserts makes a table fail, on a SQL server with the error of a full disk.
func (w *world) refuseInserts(table string) {
	w.t.Helper()
	if w.mongo != nil {
		never := bson.D{{Key: "collMod", Value: table}, {Key: "validator", Value: bson.M{"never": true}}}
		w.check(w.mongo.RunCommand(w.t.Context(), never).Err())
		return
	}
	trigger := "CREATE TRIGGER full_" + table + " BEFORE INSERT ON " + table + " FOR EACH ROW "
	w.exec(w.spell(
		"CREATE OR REPLACE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';"+trigger+"EXECUTE FUNCTION refuse()",
		trigger+"SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1114",
		trigger+"BEGIN SELECT RAISE(ABORT, 'full'); END"))
}

func allDelivered(_ context.Context, rows []storeapi.Row) (s storeapi.Settlement) {
	for _, r := range rows {
		s.Delivered = append(s.Delivered, r.Ref)
	}
	return s
}

// lose delivers an event that the history refuses, and claimAndLose does that in a competing claim.
func (w *world) lose() {
	w.t.Helper()
	w.write("t", "b1")
	w.equal("unkept", errors.Is(w.settle(allDelivered(w.t.Context(), w.fetch())).History, errclass.ErrNoHistory), "true")
	w.equal("left", len(w.fetch()), "0")
}

func (w *world) claimAndLose() {
	w.t.Helper()
	w.write("t", "b1")
	w.equal("claimed", ok(w.open().(storeapi.Claimer).Compete(w.t.Context(), storeapi.ClaimQuery{Rows: 10}, allDelivered))(w).Rows, "1")
	w.equal("left", w.list(operate.Pending, all), "[]")
}

func (w *world) gaps(f operate.Filter) []operate.HistoryGap {
	w.t.Helper()
	p := ok(w.Plan(w.t.Context(), operate.Replay, f))(w)
	w.equal("incomplete", p.Incomplete() != nil, fmt.Sprint(len(p.HistoryGaps) > 0))
	return p.HistoryGaps
}

// recordsGap requires that the only gap after two losses is their period.
func (w *world) recordsGap(lose func()) operate.HistoryGap {
	w.t.Helper()
	before := ok(w.Now(w.t.Context()))(w).Truncate(time.Second)
	lose()
	between := ok(w.Now(w.t.Context()))(w)
	lose()
	after := ok(w.Now(w.t.Context()))(w).Add(time.Second)
	gaps := w.gaps(all)
	if len(gaps) != 1 || gaps[0].From.Before(before) || gaps[0].From.After(between) || !gaps[0].Until.After(between) || gaps[0].Until.After(after) {
		w.t.Fatalf("gaps %v for losses from %v to %v", gaps, before, after)
	}
	return gaps[0]
}

func checkGapsAreRecorded(w *world) {
	ctx := w.t.Context()
	w.write("t", "a1")
	kept := w.deliver()[0].ID.Int()
	w.equal("gaps of a whole history", w.gaps(all), "[]")
	w.refuseInserts("outbox_delivered")
	gap := w.recordsGap(w.lose)
	w.equal("before", w.gaps(operate.Filter{Until: gap.From}), "[]")
	w.equal("after", w.gaps(operate.Filter{Since: gap.Until}), "[]")
	w.equal("at its end", len(w.gaps(operate.Filter{Since: gap.Until.Add(-time.Millisecond)})), "1")
	w.equal("for an event that is there", w.gaps(operate.Filter{Rows: []int64{kept}}), "[]")
	w.equal("for an event that is not", len(w.gaps(operate.Filter{EventIDs: []outbox.ID{{1}}})), "1")
	q := storeapi.RecallQuery{Since: gap.From, Until: gap.Until, Topic: func(string) bool { return true }}
	w.equal("a recall", ok(w.open().Archive().Recall(ctx, q, func(storeapi.Row) error { return nil }))(w), gap.String())
	if w.mongo != nil {
		return
	}
	w.exec("DELETE FROM outbox_history_gap")
	w.recordsGap(w.claimAndLose)

	w.exec(w.spell("REVOKE ALL ON outbox_history_gap FROM "+w.role, "REVOKE ALL ON outbox_history_gap FROM "+w.role, "SELECT 1"))
	w.lose()
	w.claimAndLose()
	w.exec("DROP TABLE outbox_history_gap")
	w.lose()
	w.claimAndLose()
	w.equal("without the table", ok(w.Plan(ctx, operate.Replay, all))(w).Coverage, fmt.Sprint(operate.Coverage{GapsUnknown: true}))
}

func TestHistoryGap_IsRecordedWithTheSettlement(t *testing.T) {
	on(t, ownTables+" mysql mongodb", checkGapsAreRecorded)
}

func TestHistory_OfAYoungOutboxHasNotExpired(t *testing.T) {
	on(t, ownTables+" mongodb", func(w *world) {
		w.write("t", "a1")
		w.deliver()
		w.UseRetention(time.Hour)
		w.equal("expired", !ok(w.ExpiredBefore(w.t.Context(), time.Unix(0, 0)))(w).IsZero(), "false")
	})
}

func TestHistoryGap_OfATableWhoseSentRowsAreDeleted(t *testing.T) {
	tier.Full(t)
	on(t, ownTables, func(w *world) {
		w.adopt(w.serial(), "", adopted.Mapping{Sent: adopted.Sent{As: adopted.SentDelete}})
		checkGapsAreRecorded(w)
	})
}

func TestHistoryGap_NoEventLeavesWithoutItsRecord(t *testing.T) {
	tier.Full(t)
	on(t, "mariadb sqlite", func(w *world) {
		w.write("t", "a1")
		batch := allDelivered(w.t.Context(), w.fetch())
		w.refuseInserts("outbox_delivered")
		w.refuseInserts("outbox_history_gap")
		if _, err := w.open().Settle(w.t.Context(), batch); err == nil {
			w.t.Error("settled")
		}
		w.equal("pending", payloads(w.fetch()), "[a1]")
	})
}

// Beside an old snapshot, the versions of the record fill its page.
func TestHistoryGap_ARecordWithoutSpaceIsWrittenLater(t *testing.T) {
	t.Parallel()
	check := func(w *world) {
		w.open()
		keep := func() { ok(w.open().Keep(w.t.Context()))(w) }
		deliver := func() {
			w.write("t", "a1")
			w.deliver()
		}
		for _, c := range []struct{ lose, goOn func() }{{w.lose, deliver}, {w.claimAndLose, keep}} {
			w.refuseInserts("outbox_delivered")
			w.refuseInserts("outbox_history_gap")
			before := ok(w.Now(w.t.Context()))(w)
			c.lose()
			c.lose()
			keep()
			w.exec("DROP FUNCTION refuse CASCADE")
			c.goOn()
			w.equal("gaps", len(w.gaps(operate.Filter{Since: before})), "1")
			w.exec("DELETE FROM outbox_history_gap")
			c.goOn()
			w.equal("gaps that were recorded twice", w.gaps(all), "[]")
		}
	}
	t.Run("own", func(t *testing.T) { on(t, "postgres", check) })
	t.Run("adopted", func(t *testing.T) {
		on(t, "postgres", func(w *world) {
			w.adopt(w.serial(), "", adopted.Mapping{Sent: adopted.Sent{As: adopted.SentDelete}})
			check(w)
		})
	})
}

func TestHistoryGap_IsUnknownWithoutTheVersionDocument(t *testing.T) {
	on(t, "mongodb", func(w *world) {
		ok(w.mongo.Collection("outbox_version").DeleteMany(w.t.Context(), bson.M{}))(w)
		w.equal("coverage", ok(w.Plan(w.t.Context(), operate.Replay, all))(w).Coverage, fmt.Sprint(operate.Coverage{GapsUnknown: true}))
	})
}

func TestHistoryGap_ASlotForgetsOnlyWhatHasExpired(t *testing.T) {
	tier.Full(t)
	on(t, ownTables+" mongodb", func(w *world) {
		const day = 24 * 60 * 60
		now := time.Now().Unix()
		fill := func(at, keptUntil int64) {
			var rows []string
			slots := bson.M{}
			for slot := range 65 {
				rows = append(rows, fmt.Sprintf("(%d, %d, %[2]d, %d)", slot, at, keptUntil))
				slots[fmt.Sprint("slot_", slot)] = bson.M{"first_second": at, "last_second": at, "kept_until": keptUntil}
			}
			if w.mongo != nil {
				ok(w.mongo.Collection("outbox_version").UpdateMany(w.t.Context(), bson.M{}, bson.M{"$set": bson.M{"history_gaps": slots}}))(w)
				return
			}
			w.exec("DELETE FROM outbox_history_gap; INSERT INTO outbox_history_gap VALUES " + strings.Join(rows, ", "))
		}
		w.open()
		w.refuseInserts("outbox_delivered")
		fill(now-2*day, now-day)
		w.equal("expired", w.gaps(all), "[]")
		w.recordsGap(w.lose)
		for at, keptUntil := range map[int64]int64{now - 2*day: now + day, now - 600: now - 300} { // of other retentions
			fill(at, keptUntil)
			w.lose()
			w.equal("beginning", w.gaps(operate.Filter{Since: time.Unix(now, 0)})[0].From.Unix(), fmt.Sprint(at))
		}
	})
}

func TestPrune_GoesOnWithoutTheJournalOnAFullDisk(t *testing.T) {
	on(t, "postgres mysql mariadb-adopted", func(w *world) {
		ctx := w.t.Context()
		w.write("many", strings.Repeat("a1 ", 1050))
		w.write("few", "b1")
		w.write("kept", "c1")
		w.deliver()
		w.refuseInserts("outbox_operation")
		prune := func(f operate.Filter) (operate.Pruned, error) {
			f.Until = w.later()
			p := ok(w.Plan(ctx, operate.Prune, f))(w)
			_, err := w.Start(ctx, p, ann)
			w.equal("lacks space", w.PruneLacksSpace(p, err), "true")
			w.equal("another error", w.PruneLacksSpace(p, context.Canceled), "false")
			return w.PruneOnFullDisk(ctx, p, ann, 0, time.Hour)
		}
		if _, err := prune(operate.Filter{Key: "c"}); !strings.Contains(errclass.HintOf(err), "--until alone") {
			w.t.Errorf("an erasure without a record: %v", err)
		}
		w.equal("account", ok(prune(operate.Filter{Topic: "many"}))(w), "{1050 true}")
		w.equal("audit", strings.HasSuffix(ok(w.Audit(ctx, 0, 1))(w)[0].Detail, "done=1050"), "true")
		w.refuseInserts("outbox_audit")
		w.equal("account", ok(prune(operate.Filter{Topic: "few"}))(w), "{1 false}")
		w.equal("history", w.list(operate.Delivered, all), "[c1]")
		w.equal("gaps", len(w.gaps(all)), "1")
	})
}
