package schemaregistry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/avro/avrojson"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// answers are a registry's bodies by path and query. The body "403" stands for that status, and
// any other request gets "not found".
type answers map[string]string

func (a answers) serve(t *testing.T) config.Registry {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request := r.URL.Path
		if subject := r.URL.Query().Get("subject"); subject != "" {
			request += "?" + subject
		}
		switch body := a[request]; body {
		case "":
			http.Error(w, `{"error_code":40403}`, http.StatusNotFound)
		case "403":
			http.Error(w, `{"error_code":403}`, http.StatusForbidden)
		default:
			fmt.Fprint(w, body)
		}
	}))
	t.Cleanup(server.Close)
	return config.Registry{URL: server.URL}
}

const latestOrders = "/subjects/orders-value/versions/latest"

// answer describes a schema whose id is also its version. more are further members.
func answer(id int, schema string, more ...string) string {
	return fmt.Sprintf(`{"id":%d,"version":%[1]d,"schema":%q%s}`, id, schema, strings.Join(append([]string{""}, more...), ","))
}

// recordOf takes fields as NAME:TYPE.
func recordOf(name string, fields ...string) string {
	for i, f := range fields {
		name, kind, _ := strings.Cut(f, ":")
		fields[i] = fmt.Sprintf(`{"name":%q,"type":%q}`, name, kind)
	}
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(fields, ","))
}

func references(list ...string) string { return `"references":[` + strings.Join(list, ",") + "]" }

func to(name string, version int) string {
	return fmt.Sprintf(`{"name":%q,"subject":%q,"version":%d}`, name, strings.ToLower(name), version)
}

func decodes(t *testing.T, d Deserializer, topic, header, value, want string) {
	t.Helper()
	if text, err := d.Deserialize(t.Context(), topic, header, []byte(value)); err != nil || string(text) != want {
		t.Errorf("%q: got %s, %v, want %s", value, text, err, want)
	}
}

func TestLoad_StaysInTheSubjectsContext(t *testing.T) {
	paid := answer(1, recordOf("Paid", "total:Money"), `"subject":":.eu:orders-value"`, references(to("Money", 1)))
	registry := answers{
		"/schemas/ids/1":                              answer(1, recordOf("Refund", "a:int", "b:int")),
		"/schemas/ids/1?orders-value":                 paid,
		"/subjects/:.eu:orders-value/versions/latest": paid,
		"/subjects/money/versions/1":                  answer(2, recordOf("Money", "units:int", "cents:int")),
		"/subjects/:.eu:money/versions/1":             answer(2, recordOf("Money", "cents:int", "units:int")),
	}.serve(t)
	pool, settings := new(Pool), settingsFor(registry)
	settings.Subject = ":.eu:{destination}-value"
	encodes(t, pool.Serializer(settings), `{"total":{"units":12,"cents":50}}`, "\x01\x64\x18")
	decodes(t, pool.Deserializer(registry), "orders", "", "\x00\x00\x00\x00\x01\x64\x18", `{"total":{"cents":50,"units":12}}`)
	decodes(t, pool.Deserializer(registry), "refunds", "", "\x00\x00\x00\x00\x01\x64\x18", `{"a":50,"b":12}`)
}

func TestLoad_UsesTheFirstVersionOfAReference(t *testing.T) {
	registry := answers{
		latestOrders:                 answer(1, recordOf("Order", "total:Money", "item:Item"), references(to("Money", 2), to("Item", 1))),
		"/subjects/item/versions/1":  answer(2, recordOf("Item", "price:Money"), references(to("Money", 1))),
		"/subjects/money/versions/1": answer(3, recordOf("Money", "old:int")),
		"/subjects/money/versions/2": answer(4, recordOf("Money", "new:int")),
	}.serve(t)
	encodes(t, serializerFor(registry), `{"total":{"new":1},"item":{"price":{"new":2}}}`, "\x01\x02\x04")
}

func TestLoad_RefusesARuleThatItWouldSkip(t *testing.T) {
	for _, c := range []struct {
		list, rule, ignored string
		writes, reads       bool
	}{
		{"domainRules", `"mode":"WRITEREAD"`, "", false, false},
		{"encodingRules", `"mode":"WRITEREAD"`, "other", false, false},
		{"domainRules", `"mode":"UNHEARD_OF"`, "", false, false},
		{"domainRules", `"mode":"WRITE"`, "", false, true},
		{"domainRules", `"mode":"READ"`, "", true, false},
		{"domainRules", `"mode":"WRITEREAD","disabled":true`, "", true, true},
		{"domainRules", `"mode":"WRITEREAD"`, "other, pii", true, true},
		{"migrationRules", `"mode":"UPGRADE"`, "", true, true},
	} {
		ruled := answer(2, `"int"`, fmt.Sprintf(`"ruleSet":{%q:[{"name":"pii","type":"ENCRYPT",%s}]}`, c.list, c.rule))
		registry := answers{ // an earlier version has no rule, and must not serve in its place
			latestOrders: ruled, "/schemas/ids/2": ruled, "/subjects/orders-value/versions": "[1,2]", "/subjects/orders-value/versions/1": answer(1, `"int"`),
		}.serve(t)
		if registry.IgnoreRules = c.ignored; c.writes {
			encodes(t, serializerFor(registry), "1", "\x02\x02")
		} else {
			refuses(t, serializerFor(registry), "1", relay.IsUnavailable, `rule "pii" of the type "ENCRYPT"`)
		}
		if _, err := new(Pool).Deserializer(registry).Deserialize(t.Context(), "orders", "", []byte{0, 0, 0, 0, 2, 2}); (err == nil) != c.reads || relay.IsUnavailable(err) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestSerializer_UsesTheNewestVersionThatFits(t *testing.T) {
	const versions = "/subjects/orders-value/versions"
	newest := answer(6, recordOf("R", "id:int", "total:int"))
	registry := answers{
		latestOrders: newest, versions: "[1,2,3,4,5,6]", versions + "/6": newest, // version 5 has just been deleted
		versions + "/4": answer(4, "message R {}", `"schemaType":"PROTOBUF"`),
		versions + "/3": answer(3, recordOf("R", "id:int", "note:string")),
		versions + "/2": answer(2, recordOf("R", "id:long", "note:string")),
		versions + "/1": answer(1, recordOf("R", "id:int")),
	}
	pool, settings := new(Pool), settingsFor(registry.serve(t))
	for _, settings.UnknownFields = range []string{"reject", "ignore"} {
		s := pool.Serializer(settings)
		encodes(t, s, `{"id":1,"total":2}`, "\x06\x02\x04")
		encodes(t, s, `{"id":1,"note":"a"}`, "\x03\x02\x02a")
		encodes(t, s, `{"id":1}`, "\x01\x02")
		refuses(t, s, `{"id":1,"total":0.5}`, relay.IsRejected, `version 6 of subject "orders-value": field total`)
		refuses(t, s, `{"id":1,"note":5}`, relay.IsRejected, "version 6")
	}
	encodes(t, pool.Serializer(settings), `{"id":1,"extra":5}`, "\x01\x02")
	settings.Version = 6
	refuses(t, pool.Serializer(settings), `{"id":1}`, relay.IsPermanent, "field total")
	refuses(t, serializerFor(answers{latestOrders: newest, versions: "403"}.serve(t)), `{"id":1}`, relay.IsUnavailable, "earlier versions cannot be looked up")
}

func TestSerializer_GoesBackNoFurtherThanARule(t *testing.T) {
	const versions = "/subjects/orders-value/versions"
	newest, secretive := answer(3, recordOf("R")), recordOf("R", "ssn:string")
	registry := answers{
		latestOrders: newest, versions: "[1,2,3]", versions + "/3": newest, versions + "/1": answer(1, secretive),
		versions + "/2": answer(2, secretive, `"ruleSet":{"domainRules":[{"mode":"WRITEREAD"}]}`),
	}.serve(t)
	refuses(t, serializerFor(registry), `{"ssn":"1"}`, relay.IsRejected, "field ssn: not in the schema")
}

func TestSerializer_DropsAHeaderThatNamesAnotherSchema(t *testing.T) {
	e := eventOf("1")
	e.Headers = map[string]string{IDHeader: "x"}
	if got, err := serializerFor(config.Registry{URL: newMock(t).URL()}).Serialize(t.Context(), e); err != nil || len(got.Headers) != 0 || len(e.Headers) != 1 {
		t.Errorf("got %+v, %v", got, err)
	}
}

const guidHeader = "\x01\x01\x90\xc8\xe2\x00\x00\x70\x00\x80\x00\x00\x00\x00\x00\x00\x0a"

func TestDeserializer_PrefersTheHeader(t *testing.T) {
	d := new(Pool).Deserializer(answers{
		"/schemas/guids/0190c8e2-0000-7000-8000-00000000000a": `{"schema":"\"int\""}`, "/schemas/ids/7": answer(7, `"bytes"`),
	}.serve(t))
	decodes(t, d, "orders", guidHeader, "\x00", "0")
	decodes(t, d, "orders", guidHeader, "\x0a", "5")
	decodes(t, d, "orders", "\x00\x00\x00\x00\x07", "", `""`)
	if text, err := d.Deserialize(t.Context(), "orders", guidHeader, nil); text != nil || err != nil {
		t.Errorf("a tombstone became %s, %v", text, err)
	}
	if _, err := d.Deserialize(t.Context(), "orders", guidHeader[:9], []byte{2}); err == nil || relay.IsUnavailable(err) || !strings.Contains(err.Error(), IDHeader) {
		t.Error(err)
	}
}

func FuzzUnframe(f *testing.F) {
	f.Add([]byte(guidHeader), []byte("data"))
	f.Add([]byte("\x00\xff\x00\x00\x07"), []byte{})
	f.Add([]byte{}, []byte("\x00\x00\x00\x00\x07data"))
	f.Fuzz(func(t *testing.T, header, value []byte) {
		name, data, err := unframe(header, value)
		if err == nil && (name.id < 0 || (name.id == 0) == name.guid.IsZero() || !strings.HasSuffix(string(value), string(data))) {
			t.Errorf("got %+v with %q", name, data)
		}
	})
}

func TestFetch_CallsAnIDUnknownOnlyWhileOthersAreServed(t *testing.T) {
	const unknown, used = "/schemas/ids/9?orders-value", "/schemas/ids/1?orders-value"
	known := answer(1, `"int"`)
	for name, c := range map[string]struct {
		answers
		definite, access bool
	}{
		"not found":                    {answers{latestOrders: known}, true, true},
		"forbidden if unknown":         {answers{unknown: "403", latestOrders: known}, true, true},
		"not found if forbidden":       {answers{latestOrders: "403", "/subjects": `["other"]`}, false, false},
		"all forbidden":                {answers{unknown: "403", latestOrders: "403"}, false, false},
		"an empty registry":            {answers{"/subjects": "[]"}, false, true},
		"another naming strategy":      {answers{"/subjects": `["shop.Order"]`}, true, true},
		"another strategy with an ACL": {answers{unknown: "403", latestOrders: "403", used: known}, true, false},
	} {
		r := &registry{cfg: c.serve(t)}
		if _, err := r.fetch(t.Context(), schemaName{subject: "orders-value", id: 1}); (err == nil) != (c.answers[used] != "") {
			t.Fatalf("%s: %v", name, err)
		}
		if _, err := r.fetch(t.Context(), schemaName{subject: "orders-value", id: 9}); err == nil || errors.Is(err, errNotFound) != c.definite {
			t.Errorf("%s: got %v", name, err)
		}
		if err := CheckAccess(t.Context(), r.cfg, "orders"); (err == nil) != c.access {
			t.Errorf("%s: the check gave %v", name, err)
		}
	}
	const probe = "/schemas/ids/2147483647"
	testutil.Must(t, CheckAccess(t.Context(), answers{probe: "403", "/subjects": "[]"}.serve(t)))
	if err := CheckAccess(t.Context(), answers{probe: "403", "/subjects": "403"}.serve(t)); !errors.Is(err, errForbidden) {
		t.Error(err)
	}
}

func TestFetch_NamesTheClusterAndThePoolOfConfluentCloud(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("target-sr-cluster") != "lsrc-1" || r.Header.Get("Confluent-Identity-Pool-Id") != "pool-1" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		io.WriteString(w, answer(1, `"int"`)) //nolint:errcheck // the client reports it
	}))
	defer server.Close()
	encodes(t, serializerFor(config.Registry{URL: server.URL, TokenFile: fileWith(t, []byte(secret)), LogicalCluster: "lsrc-1", IdentityPool: "pool-1"}), "1", "\x01\x02")
}

func TestSerializer_TakesNoOtherRecordFromAnEarlierVersion(t *testing.T) {
	const versions = "/subjects/orders-value/versions"
	viewed := recordOf("Viewed", "id:int")
	placed := strings.Replace(recordOf("Placed", "id:int", "total:int"), "{", `{"aliases":["Ordered"],`, 1)
	newest := answer(4, "["+viewed+","+placed+"]")
	s := serializerFor(answers{
		latestOrders: newest, versions: "[1,2,3,4]", versions + "/4": newest,
		versions + "/3": answer(3, "["+viewed+"]"),
		versions + "/2": answer(2, viewed),
		versions + "/1": answer(1, "["+recordOf("Noted", "note:string")+","+recordOf("Ordered", "note:string")+"]"),
	}.serve(t))
	refuses(t, s, `{"id":1}`, relay.IsRejected, "total") // the event's type is Placed
	encodes(t, s, `{"note":"a"}`, "\x01\x02\x02a")
}

func TestSerializer_UsesNoEarlierVersionWhileOneBetweenIsUnseen(t *testing.T) {
	parse := func(version int, fields ...string) *schema {
		parsed, err := avrojson.Parse(recordOf("R", fields...))
		if err != nil {
			t.Fatal(err)
		}
		return &schema{Schema: parsed, id: version, version: version}
	}
	first, second, fourth := parse(1, "ssn:int"), parse(2, "id:int"), parse(4, "id:int")
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		s := serializer{cache: newCache(func(_ context.Context, name schemaName) (*schema, error) {
			switch early := time.Since(began) < time.Minute; {
			case early && name.version == history:
				return &schema{version: 2, versions: []*schema{second, first}}, nil
			case early:
				return second, nil
			case name.version == history: // version 3 may have a rule that encrypts ssn
				return nil, errDown
			}
			return fourth, nil
		}), settings: settingsFor(config.Registry{})}
		encodes(t, s, `{"ssn":1}`, "\x01\x02")
		time.Sleep(2 * time.Minute)
		refuses(t, s, `{"ssn":1}`, relay.IsUnavailable, "the earlier versions cannot be looked up")
	})
}
