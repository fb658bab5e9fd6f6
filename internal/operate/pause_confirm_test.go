package operate_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/stored/protocol"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/postgres"
)

// The relay and the operator must read the same name and time of a pause in every database.
func TestPause_IsConfirmedByARunningRelay(t *testing.T) {
	on(t, allTables, func(w *world) {
		w.write("orders", "a1")
		w.relay()
		w.awaitPending("[]")
		ok(w.Pause(w.t.Context(), orders, ann))(w)
		evidence := ok(operate.Confirmation{Outbox: w.Outbox, Within: 4 * time.Minute}.Await(w.t.Context(), orders))(w)
		w.equal("confirmed, with warnings", fmt.Sprint(evidence.Confirmed, evidence.Warnings()), "true []")
	})
}

func TestPause_OfATenantFindsTheRelaysInItsHub(t *testing.T) {
	on(t, "postgres", func(w *world) {
		w.exec("CREATE SCHEMA hub; GRANT USAGE ON SCHEMA hub TO " + w.role)
		for _, table := range []string{"outbox", "outbox_control", "outbox_relay", "outbox_lane"} {
			w.exec("CREATE TABLE hub." + table + " (LIKE " + table + " INCLUDING DEFAULTS); GRANT SELECT ON hub." + table + " TO " + w.role)
		}
		w.exec(`INSERT INTO hub.outbox_relay (instance, epoch, beat, host, version) VALUES ('old', 1, 1, 'h', 'v');
			INSERT INTO hub.outbox_lane (lane, owner) VALUES (0, 'old');` + postgres.AttachSQL(outbox.Names{Schema: "hub"}, "hub"))
		ok(w.Pause(w.t.Context(), orders, ann))(w)
		confirmation := operate.Confirmation{Outbox: w.Outbox}
		w.equal("no relay for an outbox beside a hub", ok(confirmation.Await(w.t.Context(), orders))(w).NoRelay, "true")
		w.exec(postgres.AttachSQL(w.Names, "hub"))
		since := ok(w.Backend.Monitor().Controls(w.t.Context()))(w)[0].Since
		obeys := selfreport.Obey([]selfreport.Pause{{Kind: orders.Kind, Name: orders.Name, Since: since.UnixMicro()}})
		line := selfreport.Report{Fleet: &selfreport.Announcement{Obeys: obeys}}.Encode()
		w.exec("UPDATE hub.outbox_relay SET protocol = " + strconv.Itoa(protocol.Number) + ", report = '" + line + "'")
		w.equal("confirmed by the relay of a tenant", ok(confirmation.Await(w.t.Context(), orders))(w).Confirmed, "true")
	})
}
