package adopt

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/db/sql/usertable"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/adopted"
)

// table makes one of columns "name type", of which the first is the primary key. "!" after
// the type means NOT NULL, and " = " begins a default.
func table(name string, columns ...string) *Table {
	t := &Table{Dialect: outbox.Postgres, Schema: "public", Name: name, Rights: []string{"SELECT", "UPDATE", "DELETE"}}
	t.clock = time.Date(2024, 1, 10, 12, 0, 0, 0, time.UTC)
	for _, c := range columns {
		name, typ, _ := strings.Cut(c, " ")
		typ, initial, _ := strings.Cut(typ, " = ")
		typ = strings.Replace(typ, "varchar", "character varying", 1)
		typ, required := strings.CutSuffix(typ, "!")
		t.Columns = append(t.Columns, Column{Name: name, Type: typ, kind: postgresKind(usertable.Column{Type: typ}), Nullable: !required, Default: initial})
	}
	t.Columns[0].Nullable = false
	t.Indexes = []usertable.Index{{Columns: []string{t.Columns[0].Name}, Unique: true, Primary: true}}
	return t
}

func TestPropose(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		table *Table
		want  string
	}{
		"names of .NET, a flag": {
			table("OutboxMessages", "Id uuid", "OccurredOn timestamp with time zone!", "Type text!", "Content text!", "Processed boolean!"),
			"id: Id\ntopic: \"=OutboxMessages\"\ntype: Type\npayload: Content\ncreated_at: OccurredOn\nsent: {column: Processed, as: flag}\n",
		},
		"a sequence beside the uuid orders better": {
			withSequence(table("outbox", "event_id uuid", "seq bigint!", "topic text!", "key text", "body bytea", "created_at timestamp with time zone!", "sent_at timestamp with time zone"), "seq"),
			"id: seq\nevent_id: event_id\ntopic: topic\nkey: key\npayload: body\ncreated_at: created_at\nsent: {column: sent_at, as: time}\n",
		},
		"headers of their own, and a reference as the key": {
			table("order_outbox", "id bigint", "order_id bigint!", "correlation_id text", "document jsonb", "retry_count integer!", "next_retry_at timestamp with time zone", "dispatched_at timestamp with time zone"),
			"id: id\ntopic: \"=order\"\nkey: order_id\npayload: document\nheaders: [correlation_id]\nretry_at: next_retry_at\nattempts: retry_count\nsent: {column: dispatched_at, as: time}\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, err := c.table.Propose(Answers{})
			if err != nil || m.Mapping.YAML() != c.want {
				t.Errorf("%v\n%s\nwant\n%s", err, m.Mapping.YAML(), c.want)
			}
		})
	}
}

func withSequence(t *Table, name string) *Table {
	t.column(name).Serial = true
	t.Indexes = append(t.Indexes, usertable.Index{Columns: []string{name}, Unique: true})
	return t
}

func TestPropose_RefusesATableWithoutAKey(t *testing.T) {
	t.Parallel()
	for want, table := range map[string]*Table{
		"no unique column": {Name: "outbox", Columns: []Column{{Name: "payload", kind: kindText}, {Name: "sent_at", kind: kindTime, Nullable: true}}},
	} {
		if _, err := table.Propose(Answers{}); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(relay.HintOf(err), "ALTER TABLE") {
			t.Errorf("%s: %v (hint: %s)", want, err, relay.HintOf(err))
		}
	}
}

func TestWeaknesses(t *testing.T) {
	t.Parallel()
	weak := withSequence(table("outbox", "id integer", "topic text!", "key text", "payload jsonb", "created_at timestamp(0) without time zone!", "sent_at timestamp with time zone"), "id")
	weak.Rights, weak.Role, weak.Secured, weak.Unlogged = []string{"SELECT"}, "app", true, true
	for name, c := range map[string]struct {
		table *Table
		want  []string
	}{
		"all at once": {weak, []string{
			"SET LOGGED", "BYPASSRLS", "CREATE INDEX CONCURRENTLY ON public.outbox (id) WHERE sent_at IS NULL",
			"GRANT SELECT, UPDATE ON public.outbox TO app", "TYPE timestamptz", "sorts keys", "runs out",
		}},
		"always empty": {
			&Table{Dialect: outbox.Postgres, Name: "outboxevent", Columns: table("x", "id uuid", "payload text").Columns, Indexes: table("x", "id uuid").Indexes, Inserts: 900, Deletes: 900},
			[]string{"all of the 900 rows", "never sees that event", "capture the table instead"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, err := c.table.Propose(Answers{Delete: c.table.Deletes > 0})
			testutil.Must(t, err)
			text := ""
			for _, w := range c.table.Weaknesses(m.Mapping) {
				text += w.Problem + "\n" + w.Cure + "\n"
			}
			for _, want := range c.want {
				if !strings.Contains(text, want) {
					t.Errorf("%q is missing in\n%s", want, text)
				}
			}
		})
	}
}

// Whatever the names, the file holds them as they are.
func TestPrint_QuotesNames(t *testing.T) {
	t.Parallel()
	odd := table("Out\n- \"${HOME}\" box", "id bigint", "topic text!", "payload text", "a: #b\nc text")
	m := adopted.Mapping{ID: "id", Topic: "topic", Payload: "payload", Sent: adopted.Sent{As: adopted.SentDelete}}
	var out strings.Builder
	testutil.Must(t, odd.Print(&out, Proposal{Mapping: m}, Text("sqlite:x"), "", odd.Prefix()))
	for line := range strings.Lines(out.String()) {
		if strings.HasPrefix(line, "- ") || strings.HasPrefix(line, "c") {
			t.Errorf("a name breaks its line: %q", line)
		}
	}
	if !strings.Contains(out.String(), `table: "Out\n- \"$${HOME}\" box"`) {
		t.Errorf("name changed:\n%s", out.String())
	}
}

func TestPropose_AsksAboutAColumnOfSeveralMessages(t *testing.T) {
	t.Parallel()
	checkShapes(t, map[string]shape{
		"a list":     {table("outbox", "id uuid", "sent boolean!", "Operations jsonb!"), "--payload Operations", nil},
		"a document": {table: table("outbox", "id uuid", "sent boolean!", "details jsonb!"), has: has("payload: details")},
	})
}

func TestPropose_TimeZone(t *testing.T) {
	t.Parallel()
	// It is noon in UTC.
	in := func(zone, typ string, newest ...string) *Table {
		location, err := time.LoadLocation(zone)
		testutil.Must(t, err)
		table := events("sent_at timestamp", "created_at "+typ)
		table.clock = time.Date(2024, 1, 10, 12, 0, 0, 0, time.UTC).In(location)
		for _, at := range newest {
			table.rows("1 created_at=2024-01-10T" + at + ":00.5")
		}
		return table
	}
	const west, east, byDefault = "America/New_York", "Asia/Tokyo", "timestamp = now()"
	checkShapes(t, map[string]shape{
		"a database in UTC":            {table: in("UTC", byDefault, "07:00"), has: has("!time_zone")},
		"a type with a zone":           {table: in(west, "timestamp with time zone = now()"), has: has("!time_zone")},
		"a default in UTC":             {table: in(west, "timestamp = timezone('utc', now())"), has: has("!time_zone")},
		"a local default":              {table: in(west, byDefault), has: has("time_zone", west)},
		"UTC in winter only":           {table: in("Europe/London", byDefault, "12:00"), has: has("time_zone", "Europe/London")},
		"a fresh local row":            {table: in(west, "timestamp", "06:59"), has: has("time_zone", west)},
		"a row ahead of UTC":           {table: in(east, "timestamp", "15:00"), has: has("time_zone", east)},
		"a row ahead of local time":    {table: in(west, byDefault, "11:00"), has: has("time_zone: UTC")},
		"a default that may be unused": {in(east, byDefault, "12:00"), "--time-zone Asia/Tokyo | --time-zone UTC", has("time_zone: UTC")},
		"no evidence":                  {in(west, "timestamp"), "--time-zone " + west, has("time_zone", west)},
		"an application further east":  {in("UTC", "timestamp", "17:29"), "--time-zone '+05:30'", has("+05:30")},
	})
}

func TestPropose_TimeZoneOfDueTimes(t *testing.T) {
	t.Parallel()
	// It is noon in UTC, which is also the database's zone.
	with := func(row string, columns ...string) *Table {
		table := events(append(columns, "sent_at timestamp")...)
		table.clock = time.Date(2024, 1, 10, 12, 0, 0, 0, time.UTC)
		table.rows("1 " + strings.ReplaceAll(row, "=", "=2024-01-10T"))
		return table
	}
	const created, due, east = "created_at timestamp with time zone", "available_at timestamp", "--time-zone '+09:00'"
	checkShapes(t, map[string]shape{
		"due at once":      {table: with("created_at=01:00:00+00 available_at=01:00:00", created, due), has: has("!time_zone")},
		"scheduled":        {table: with("created_at=11:00:00+00 available_at=15:07:00", created, due), has: has("!time_zone")},
		"an old local row": {with("created_at=01:00:00+00 available_at=10:00:01", created, due), east, has("+09:00")},
		"a retry time":     {with("created_at=01:00:00+00 retry_at=10:00:00", created, "retry_at timestamp"), east, has("+09:00")},
		"no creation time": {with("available_at=20:59:00", due), east, has("+09:00")},
	})

	unordered := with("available_at=20:59:00", due).rows("1 available_at=2024-01-10T20:59:00", "1 available_at=2024-01-09T08:00:00")
	unordered.Sample.Ordered = 0
	_, err := unordered.Propose(Answers{})
	if questions, _ := errors.AsType[Questions](err); !strings.Contains(fmt.Sprint([]Question(questions)), "about 8h59m0s late") {
		t.Errorf("rows without an order: %v, %v", err, []Question(questions))
	}
}

func TestPropose_AsksAboutLeftovers(t *testing.T) {
	t.Parallel()
	const sent = "sent_at timestamp"
	unordered := func(columns ...string) *Table {
		return table("outbox", append([]string{"id uuid", "payload text!", sent}, columns...)...)
	}
	unique := func(t *Table, name string) *Table {
		t.Indexes = append(t.Indexes, usertable.Index{Columns: []string{name}, Unique: true})
		return t
	}
	checkShapes(t, map[string]shape{
		"a key by name":       {events(sent, "destination_key text"), "--key destination_key", has("key: destination_key")},
		"a key by index":      {events(sent, "konto text").index("", "konto"), "--key konto", nil},
		"two references":      {events(sent, "order_id bigint", "buyer_id bigint"), "--key order_id", has("key: order_id")},
		"the key is known":    {table: events(sent, "key text", "buyer_id bigint"), has: has("key: key")},
		"a time":              {unordered("action_date timestamp!"), "--created-at action_date", has("created_at: action_date")},
		"a counter":           {unordered("created_at timestamp!", "seq_no bigint!"), "--order-by seq_no", has("order_by: seq_no")},
		"the order is known":  {table: events(sent, "action_date timestamp!"), has: has("!action_date")},
		"headers by name":     {events(sent, "payload_headers json"), "--headers payload_headers", has("headers: payload_headers")},
		"a text without rows": {events(sent, "headers text").rows(), "--unused headers", nil},
		"a second document":   {events(sent, "extras jsonb"), "--unused extras", nil},
		"a unique text":       {unique(events(sent, "token text!"), "token"), "--event-id token", has("event_id: token", "id_as: text")},
		"a second uuid":       {unique(unordered("event_id uuid!"), "event_id"), "--event-id event_id", has("event_id: event_id", "!id_as", "!key:")},
		"ids that may repeat": {events(sent, "message_id text"), "--unused message_id", has("!key:")},
		"a remark":            {table: events(sent, "remark text"), has: has("!remark")},
	})
}

func TestSummary_ListsEveryColumnThatIsNotSent(t *testing.T) {
	t.Parallel()
	table := events("event_id uuid!", "region text", "remark text", "trace_id text", "attempts integer!", "sent_at timestamp")
	p := follow(t, table, []string{"--where", "region = 'eu'"}, 0)
	if text := strings.Join(table.Summary(p, adopted.Preview{}), "\n"); !strings.Contains(text, "the columns id, region, remark, attempts, sent_at\n") {
		t.Error(text)
	}
}

func TestPropose_KeepsAKeyInOneTopic(t *testing.T) {
	t.Parallel()
	handmade := withSequence(table("outbox_events", "id bigint", "aggregate_id text!", "event_type text!", "payload jsonb!", "published_at timestamp"), "id")
	eShop := table("log", "EventId uuid", "EventTypeName text!", "State integer!", "TimesSent integer!", "CreationTime timestamp!", "Content text!", "TransactionId uuid!").rows()
	for want, p := range map[string]Proposal{
		"=outbox_events": follow(t, handmade, nil, 0),
		"=log":           follow(t, eShop, []string{"--key", "TransactionId"}, 0),
		"event_type":     follow(t, handmade, []string{"--topic", "event_type", "--type", "event_type"}, 0),
	} {
		if m := p.Mapping; m.Topic != want || m.Key == "" || m.Type == "" {
			t.Errorf("want the topic %s, a key and a type in\n%s", want, m.YAML())
		}
	}
}

func TestPropose_AnAddedSequenceKeepsTheEventID(t *testing.T) {
	t.Parallel()
	with := func(id string) *Table {
		return withSequence(table("outbox", id, "seq bigint!", "payload jsonb!", "sent_at timestamp"), "seq")
	}
	checkShapes(t, map[string]shape{
		"a uuid": {table: with("id uuid"), has: has("id: seq", "event_id: id", "!id_as")},
		"a text": {table: with("id text").rows("1 id=cm4x0"), has: has("event_id: id", "id_as: text")},
	})
}
