package importer

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/capture/capturetest"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connectorfile"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// recorded is a line of expected.jsonl.
type recorded struct {
	Topic      string
	Partition  int
	Key, Value any
	Headers    [][2]any
	Timestamp  int64
}

func record(t *testing.T, r kafka.Record) recorded {
	text := func(b []byte) any {
		if b == nil {
			return nil
		}
		return string(b)
	}
	broker, err := kafka.New(kafka.Config{URL: "kafka://127.0.0.1"}) // it never connects
	testutil.Must(t, err)
	out := recorded{Topic: r.Topic, Key: text(r.Key), Value: text(r.Value), Timestamp: max(0, r.Time.UnixMilli())}
	out.Partition, _ = broker.PartitionOf(&r, 3)
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, [2]any{h.Name, text(h.Value)})
	}
	return out
}

// Each folder of testdata has what Debezium 3.7.1 sent to topics of three partitions.
func TestPlan_ReproducesDebeziumsRecords(t *testing.T) {
	t.Parallel()
	folders, err := os.ReadDir("testdata")
	testutil.Must(t, err)
	for _, folder := range folders {
		t.Run(folder.Name(), func(t *testing.T) {
			t.Parallel()
			server, _, _ := strings.Cut(folder.Name(), "-")
			d := capturetest.Open(t, server)
			schema, err := d.Schema(t.Context())
			testutil.Must(t, err)
			read := func(name string) string {
				text, err := os.ReadFile(filepath.Join("testdata", folder.Name(), name))
				testutil.Must(t, err)
				return strings.ReplaceAll(string(text), "appdb", schema)
			}
			d.Exec(read("schema.sql"))
			var file connectorfile.Connector
			testutil.Must(t, json.Unmarshal([]byte(read("connector.json")), &file.Options))
			c, err := Read(file, nil)
			testutil.Must(t, err)
			plan, err := c.Plan(t.Context(), d)
			testutil.Must(t, err)
			if d.Install(plan.Capture...); server == "postgres" {
				d.Exec("SET timezone = 'Asia/Tokyo'")
			}
			d.Exec(read("writes.sql"))

			lines := strings.Split(strings.TrimSpace(read("expected.jsonl")), "\n")
			events, err := d.Newest(t.Context(), 100)
			if err != nil || len(events) != len(lines) {
				t.Fatalf("%d events, want %d: %v", len(events), len(lines), err)
			}
			for i, line := range lines {
				var want recorded
				testutil.Must(t, json.Unmarshal([]byte(line), &want))
				if got, err := encode(t, plan, events[i]); err != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("%v\n got %v\nwant %v", err, got, want)
				}
			}
		})
	}
}

func encode(t *testing.T, plan *Plan, e relay.Event) (recorded, error) {
	encoder, err := debezium.NewEncoder(plan.Routers)
	testutil.Must(t, err)
	r, err := encoder.Encode(&e)
	return record(t, r), err
}

// catalog has the outbox tables a and b, and the table beat.
type catalog struct{}

func (catalog) Dialect() outbox.Dialect { return outbox.Postgres }

func (catalog) OwnTables(context.Context) ([]capture.TableName, error) {
	return []capture.TableName{{Schema: "public", Name: "postrider"}}, nil
}

func (catalog) Log(context.Context, string) (capture.Log, error) {
	return capture.Log{MayHaveReader: true}, nil
}

func (catalog) Tables(context.Context) (tables []capture.Table, _ error) {
	for _, name := range []string{"a", "b", "beat"} {
		table := capture.TableName{Schema: "public", Name: name}
		tables = append(tables, capture.Table{TableName: table, Root: table})
	}
	return tables, nil
}

func (catalog) Columns(_ context.Context, table capture.TableName) (map[string]*capture.Column, error) {
	if table.Name == "beat" {
		return map[string]*capture.Column{"id": {Type: "int4"}}, nil
	}
	return map[string]*capture.Column{
		"id": {Type: "uuid"}, "aggregatetype": {Type: "text"}, "aggregateid": {Type: "text"}, "payload": {Type: "jsonb"},
		"raw": {Type: "bytea"}, "n": {Type: "int4"}, "tags": {Type: "_text"}, "at": {Type: "timestamptz"},
	}, nil
}

// planOf takes options as NAME=VALUE;NAME=VALUE, in which @ stands for "transforms.".
func planOf(t *testing.T, changes string) (*Plan, error) {
	const base = "connector.class=PostgresConnector;topic.prefix=app;table.include.list=public.a;transforms=o;@o.type=EventRouter;predicates.p.type=TopicNameMatches;"
	file := connectorfile.Connector{Options: connectorfile.Options{}}
	for option := range strings.SplitSeq(strings.ReplaceAll(base+changes, "@", "transforms."), ";") {
		name, value, _ := strings.Cut(option, "=")
		file.Options[name] = value
	}
	c, err := Read(file, connectorfile.Options{"key.converter": "StringConverter", "value.converter": "JsonConverter", "value.converter.schemas.enable": "false"})
	if err != nil {
		return nil, err
	}
	return c.Plan(t.Context(), catalog{})
}

func TestPlan_FollowsTheOptions(t *testing.T) {
	const (
		usual  = `aggregatetype outbox.event.t k " " [[id 7]]`
		rename = "transforms=o,r;@r.type=RegexRouter;@r.regex=outbox.event.(.*);@r.replacement=x.$1"
		two    = "table.include.list=public.(A|b);transforms=o,q;@o.predicate=p;predicates.p.pattern=app.public.a;@q.type=EventRouter;@q.route.topic.replacement=q"
	)
	for _, c := range [][2]string{ // the trigger's topic, then the record
		{"topic.prefix=${env:P}", usual},
		{"value.converter.schemas.enable=true", usual},
		{"table.include.list=public.a, public.beat;heartbeat.action.query=INSERT INTO public.beat VALUES (1)", usual},
		{"transforms=o,f;@f.type=Filter;@f.predicate=p;predicates.p.pattern=__debezium-heartbeat.*", usual},
		{"@o.table.fields.additional.placement=gone:header;@o.table.field.additional.missing=ignore", usual},
		{"@o.route.tombstone.on.empty.payload=TRUE", "aggregatetype outbox.event.t k <nil> [[id 7]]"},
		{"@o.table.field.event.payload=raw;value.converter=BinaryDataConverter;value.converter.delegate.converter.type=JsonConverter", "aggregatetype outbox.event.t k   [[id 7]]"},
		{"transforms=o,h;@h.type=InsertHeader;@h.header=app;@h.value.literal=shop", `aggregatetype outbox.event.t k " " [[id 7] [app shop]]`},
		{"@o.route.topic.replacement=all", `=postrider.captured all k " " [[id 7]]`},
		{`@o.route.topic.regex=(\w).*;@o.route.topic.replacement=$1`, `=postrider.captured t k " " [[id 7]]`},
		{rename, `aggregatetype x.t k " " [[id 7]]`},
		{rename + ";@r.predicate=p;@r.negate=true;predicates.p.pattern=.*t", `=postrider.captured outbox.event.t k " " [[id 7]]`},
		{two, `=postrider.captured q k " " [[id 7]]`},
	} {
		plan, err := planOf(t, c[0])
		testutil.Must(t, err)
		// The event has no columns in its headers, like one that is written directly.
		r, err := encode(t, plan, relay.Event{Identity: "7", Topic: "t", Key: "k", Payload: []byte(" "), Headers: map[string]string{capture.SourceHeader: "b"}})
		if got := fmt.Sprintf("%s %s %v %v %v", plan.Capture[0].Topic, r.Topic, r.Key, r.Value, r.Headers); err != nil || got != c[1] {
			t.Errorf("%s:\n got %s, %v\nwant %s", c[0], got, err, c[1])
		}
	}
}

func TestPlan_RefusesByName(t *testing.T) {
	for _, c := range [][2]string{
		{"connector.class=io.debezium.connector.mongodb.MongoDbConnector", "MongoDB's outbox router"},
		{"connector.class=MySqlConnector", "is for mysql"},
		{"value.converter=io.confluent.connect.avro.AvroConverter", "value.converter.schema.registry.url is missing"},
		{"value.converter=io.confluent.connect.protobuf.ProtobufConverter", "value.converter: io.confluent.connect.protobuf.ProtobufConverter"},
		{"value.converter=com.example.JsonConverter", "com.example.JsonConverter"},
		{"value.converter=ByteArrayConverter", "value converter bytes"},
		{"transforms=", "no outbox connector"},
		{"transforms=o,x;@x.type=io.debezium.transforms.Filter", "transforms.x.type"},
		{"transforms=o,f;@f.type=Filter;@f.predicate=p;predicates.p.pattern=secret", "transforms.f.predicate"},
		{"producer.override.partitioner.class=com.example.P", "partitioner.class"},
		{"column.mask.with.3.chars=public.a.payload", "column.mask"},
		{"@o.route.by.field=${env:F}", "route.by.field has a placeholder"},
		{"@o.route.topic.replacement=${env:P}.x", "route.topic.replacement"},
		{"@o.table.expand.json.payload=yes", "table.expand.json.payload"},
		{"@o.table.fields.additional.placement=tags:header", `"tags" has the type _text`},
		{"@o.table.fields.additional.placement=n", "COLUMN:PLACEMENT"},
		{"@o.table.field.event.timestamp=at", "the record's timestamp"},
		{"@o.table.field.event.key=gone", `no column "gone"`},
		{"table.include.list=", "would also read Postrider's table"},
		{"table.include.list=public.c", "no table"},
		{"table.include.list=public.[ab];@o.predicate=p;predicates.p.pattern=.*a", "public.b does not pass"},
	} {
		if _, err := planOf(t, c[0]); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s: got %v, want %q", c[0], err, c[1])
		}
	}
}

func TestEncode_NamesTheColumnOfABadValue(t *testing.T) {
	plan, err := planOf(t, "@o.table.fields.additional.placement=n:partition")
	testutil.Must(t, err)
	for want, e := range map[string]relay.Event{
		`"aggregatetype" is NULL`: {Topic: capture.InvalidTopic},
		`"n": not a value`:        {Topic: "t", Headers: map[string]string{"n": "x"}},
		`"n" is negative`:         {Topic: "t", Headers: map[string]string{"n": "-1"}},
	} {
		if _, err := encode(t, plan, e); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestPlan_WithoutAnIncludeListRefusesOnlyWhatWouldStopTheConnector(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "postgres")
	d.Exec("CREATE TABLE events (id uuid, topic text, key text, payload text); CREATE TABLE orders (id int)")
	for _, step := range []struct {
		sql, mode string
		refused   bool
	}{
		{"SELECT", "", false},
		{"CREATE PUBLICATION dbz_publication FOR TABLE events; CREATE TABLE archive (LIKE events)", "disabled", false},
		{"SELECT", "filtered", true},
		{"DROP PUBLICATION dbz_publication; CREATE PUBLICATION dbz_publication FOR ALL TABLES", "", true},
	} {
		d.Exec(step.sql)
		c, err := Read(connectorfile.Connector{Options: connectorfile.Options{
			"connector.class": "PostgresConnector", "plugin.name": "pgoutput", "publication.autocreate.mode": step.mode,
			"transforms": "o", "transforms.o.type": "EventRouter", "transforms.o.route.by.field": "topic", "transforms.o.table.field.event.key": "key",
		}}, nil)
		testutil.Must(t, err)
		plan, err := c.Plan(t.Context(), d)
		if step.refused {
			if err == nil || !strings.Contains(err.Error(), "would also read") {
				t.Errorf("%+v: got %v, want a refusal", step, err)
			}
		} else if err != nil || len(plan.Capture) != 1 || plan.Capture[0].Table != "events" {
			t.Errorf("%+v: got %+v, %v", step, plan, err)
		}
	}
}
