package adopted

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

// contestedTable creates a table for the relay and its rival, and returns its configuration.
func contestedTable(t *testing.T, d *database, sent Sent) Config {
	t.Helper()
	d.create(t, "events", "CREATE TABLE %s (id int NOT NULL PRIMARY KEY, k varchar(9) DEFAULT 'k', payload text, at "+d.timeType()+
		", done int NOT NULL DEFAULT 0)", "SELECT, UPDATE, DELETE")
	return Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Key: "k", Payload: "payload", CreatedAt: "at", Sent: sent}}
}

func warnsOfRival(t *testing.T, s *Store) bool {
	t.Helper()
	s.rival.next = time.Time{}
	kept, err := s.Keep(t.Context())
	must(t, err)
	return strings.Contains(fmt.Sprint(kept.Findings), "something else marks")
}

func TestRival_MarksARowThatTheRelayNeverSaw(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		config := contestedTable(t, d, Sent{Column: "done", As: SentFlag})
		d.fill(t, "id, done", "1, 1")
		s := d.open(t, config)
		join(t, s)
		expect(t, "about an old row", warnsOfRival(t, s), "false")
		d.fill(t, "id, payload, at", "2, 'a', '2020-01-01 00:00:01'")
		expect(t, "delivered", payloads(deliver(t, s)), "[a]")
		expect(t, "about its own mark", warnsOfRival(t, s), "false")
		d.fill(t, "id, done", "3, 1")
		expect(t, "about another program's mark", warnsOfRival(t, s), "true")
	})
}

func TestRival_DeletesARowInFlight(t *testing.T) {
	t.Parallel()
	d := newSQLite(t)
	config := contestedTable(t, d, Sent{As: SentDelete})
	s := d.open(t, config)
	join(t, s)
	d.fill(t, "id, payload, at", "1, 'a', '2020-01-01 00:00:01'")
	rows := fetch(t, s, storeapi.FetchQuery{}).Rows
	d.exec(t, "DELETE FROM events")
	_, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refs(rows)})
	must(t, err)
	expect(t, "warning", warnsOfRival(t, s), "true")
}

func TestRival_IsNotAnotherRelay(t *testing.T) {
	t.Parallel()
	d := newSQLite(t)
	config := contestedTable(t, d, Sent{Column: "done", As: SentFlag})
	s := d.open(t, config)
	fence, err := s.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "first"}, Claim: spec.ClaimLanes})
	must(t, err)
	other := d.open(t, config)
	join(t, other)
	_, err = s.Renew(t.Context(), fence, "")
	must(t, err)
	fetch(t, s, storeapi.FetchQuery{Lanes: &driver.Lanes{}})
	expect(t, "before", warnsOfRival(t, s), "false")
	d.fill(t, "id, payload, at", "1, 'a', '2020-01-01 00:00:01'")
	expect(t, "delivered", payloads(deliver(t, other)), "[a]")
	expect(t, "after", warnsOfRival(t, s), "false")
}
