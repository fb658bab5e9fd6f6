package operate_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
)

func TestDeadLetters_OldOnesHideNoNewOne(t *testing.T) {
	on(t, ownTables+" mysql mongodb", func(w *world) {
		if w.Dialect != outbox.Postgres {
			tier.Full(w.t)
		}
		w.fillDeadLetters()
		w.later()
		w.write("payments", "p1")
		w.bury()
		report := ok(w.open().Report(w.t.Context()))(w)
		if !report.Estimated || !slices.Contains(report.Topics, driver.TopicReport{Topic: "payments", DeadEvents: 1}) {
			w.t.Errorf("report: %+v", report)
		}
		causes, more, err := w.Causes(w.t.Context(), 100)
		if !more || !slices.ContainsFunc(causes, func(c operate.Cause) bool { return c.Topic == "payments" }) {
			w.t.Errorf("causes: %+v, %v", causes, err)
		}
	})
}

// fillDeadLetters makes more dead letters than a report counts, in two topics.
func (w *world) fillDeadLetters() {
	const copies = 1 << 13
	if w.mongo != nil {
		letters := make([]bson.M, 2*copies)
		for i := range letters {
			letters[i] = bson.M{"seq": bson.Timestamp{T: 1, I: uint32(i + 1)}, "topic": fmt.Sprint("old", i%2), "died_at": time.Now().Add(-time.Hour), "cause_class": "cancelled"}
		}
		ok(w.mongo.Collection("outbox_dead").InsertMany(w.t.Context(), letters))(w)
		return
	}
	w.write("old0", w.spell("a1", "a1", "a1 a2 a3 a4 a5 a6 a7")) // SQLite counts ten times as many
	w.write("old1", w.spell("a1", "a1", "a1 a2 a3 a4 a5 a6 a7"))
	w.bury()
	const columns = "id, event_id, topic, key, content_type, created_at, queued_at, attempts, cause_class, cause, died_at, generation"
	for n := 1; n < copies; n *= 2 {
		w.exec(fmt.Sprintf("INSERT INTO outbox_dead (%[1]s) SELECT %[1]s + %[2]d FROM outbox_dead", columns, n))
	}
}

// After a restore, the dead letters of two events can have one row number.
func TestDead_ALetterThatSharesItsRowNumberIsLeftAlone(t *testing.T) {
	on(t, ownTables+" mysql", func(w *world) {
		w.write("orders", "a1 b1 c1 d1")
		w.bury()
		w.exec("UPDATE outbox_dead SET id = 1")
		w.do(operate.Discard, operate.Filter{Key: "a"}, 1)
		w.do(operate.RetryDead, operate.Filter{Key: "b"}, 1)
		w.equal("dead", w.list(operate.Dead, all), "[c1 d1]")
		w.equal("sent", payloads(w.deliver()), "[b1]")
	})
}
