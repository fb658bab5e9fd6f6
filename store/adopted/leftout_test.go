package adopted

import (
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

func TestLeftOut_ARowHoldsItsKey(t *testing.T) {
	t.Parallel()
	everyKindWith(t, "postgres mariadb", func(t *testing.T, d *database) {
		d.create(t, "events", "CREATE TABLE %s (id int PRIMARY KEY, topic varchar(9), k varchar(9), payload text, state varchar(9))", "SELECT, UPDATE")
		d.fill(t, "id, topic, k, payload, state",
			"1, 't', 'a', 'a1', 'busy'", "2, 't', 'b', 'b1', 'odd'", "3, NULL, 'c', 'c1', 'new'", "4, 't', 'd', 'd1', 'off'", "5, 't', '', 'e1', 'busy'",
			"11, 't', 'a', 'a2', 'new'", "12, 't', 'b', 'b2', 'new'", "13, 't', 'c', 'c2', 'new'", "14, 't', 'd', 'd2', 'new'", "15, 't', '', 'e2', 'new'",
			"21, 't', 'd', 'd3', 'busy'")
		c := Config{Table: "events", Mapping: Mapping{
			ID: "id", Topic: "topic", Key: "k", Payload: "payload",
			Status: Status{Column: "state", Pending: []string{"new"}, Sent: "sent", Processing: []string{"busy"}, Ignore: []string{"off"}},
		}}
		fetched := func(s *Store) []string { return payloads(fetch(t, s, storeapi.FetchQuery{}).Rows) }
		s := d.open(t, c)
		expect(t, "beside left-out rows", fetched(s), "[d2 e2]")

		d.exec(t, "UPDATE "+d.table("events")+" SET state = 'new', topic = 't' WHERE id IN (1, 3)")
		expect(t, "after two corrections", fetched(s), "[a1 c1 a2 c2 d2 e2]")
		expect(t, "in an earlier adoption", fetched(d.withoutOrigin(t).open(t, c)), "[a1 c1 a2 b2 c2 d2 e2]")
	})
}
