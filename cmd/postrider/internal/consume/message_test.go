package consume

import (
	"maps"
	"net/url"
	"strings"
	"testing"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

func binary(extra map[string]string) wire.Message {
	headers := map[string]string{"ce-specversion": "1.0", "ce-id": "1", "ce-source": "/a", "ce-type": "t"}
	maps.Copy(headers, extra)
	return wire.Message{Headers: headers}
}

func envelope(members string) wire.Message {
	return wire.Message{Payload: []byte(`{"specversion":"1.0","id":"1","source":"/a","type":"t",` + members + "}")}
}

func accepted(t *testing.T, m wire.Message, brokerKey string) consumer.Event {
	t.Helper()
	e, err := Decoder{}.normalize(consumer.Delivery{Message: m, Key: brokerKey})
	if err != nil {
		t.Fatal(err)
	}
	return e.Event
}

func TestUnfitHeadersArePackedReversibly(t *testing.T) {
	unfit := map[string]string{
		"Host": "h", "content-length": "1", "webhook-id": "w", "a b": "&", "a/b:c": "=", "A": "upper", "": "v", "\x00": "v",
		"trace-bin": "\x00\xff%", "Nats-Rollup": "all", "_AMQ_LVQ_NAME": "n", "_HQ_DUPL_ID": "1", headerPacked: "x=y", headerRefused: "no",
	}
	m := binary(unfit)
	m.Headers["a"] = "lower"
	got := accepted(t, m, "").Headers
	packed, err := url.ParseQuery(got[headerPacked])
	if err != nil || len(packed) != len(unfit) || got["a"] != "lower" {
		t.Fatalf("headers %q: %v", got, err)
	}
	for name, value := range unfit {
		if packed.Get(name) != value || got[name] == value {
			t.Errorf("%q is packed as %q and sent as %q", name, packed.Get(name), got[name])
		}
	}
}

func TestEnvelopeDataFollowsItsContentType(t *testing.T) {
	for members, want := range map[string]string{
		`"datacontenttype":"text/plain","data": "a\n"`:        "a\n",
		`"datacontenttype":"text/plain","data":""`:            "",
		`"datacontenttype":"text/plain","data_base64":"ImEi"`: `"a"`,
		`"datacontenttype":"a/b+json; v=1","data":"a"`:        `"a"`,
		`"data":"a"`: `"a"`,
	} {
		if got := accepted(t, envelope(members), "").Payload; got == nil || string(got) != want {
			t.Errorf("%s: payload %q, want %q", members, got, want)
		}
	}
}

func TestOrderingKeyFallsBack(t *testing.T) {
	for _, c := range []struct{ members, brokerKey, want string }{
		{`"subject":"s","partitionkey":"p"`, "b", "b"},
		{`"subject":"s","partitionkey":"p"`, "", "p"},
		{`"subject":"s"`, "", "s"},
		{`"subject":"s","source":"postrider/shop"`, "b", "s"},
		{`"data":1`, "b", "b"},
		{`"data":1`, "1", "1"},
		{`"data":1`, "\xff", eventID("\xff").String()},
	} {
		if e := accepted(t, envelope(c.members), c.brokerKey); e.Key != c.want || strings.Contains(c.members, "subject") != (e.Headers[headerSubject] != "") {
			t.Errorf("%q: key %q, headers %q", c, e.Key, e.Headers)
		}
	}
}

func TestUnparsedAttributesPassThrough(t *testing.T) {
	const local = "2020-02-03T04:05:06"
	for _, m := range []wire.Message{
		binary(map[string]string{headerTime: local, headerGeneration: "-1.5"}), envelope(`"time":"` + local + `","generation":-1.5`),
	} {
		got := restore(relay.Event{Headers: accepted(t, m, "").Headers, Generation: 1}).Headers
		if got[headerTime] != local || got[headerGeneration] != "-1.5" {
			t.Errorf("headers %q", got)
		}
	}
}

func TestStoredIDsAreNeverGuessed(t *testing.T) {
	for typed, want := range map[string]string{"id:7": eventID("7").String(), "row:7": "7", "order-7": eventID("order-7").String(), "0190c8e2...": "0190c8e2..."} {
		if got, err := StoredIDs([]string{typed}); err != nil || got[0] != want {
			t.Errorf("%s: %q, %v", typed, got, err)
		}
	}
	for _, typed := range []string{"7", "0190c8e2"} {
		if _, err := StoredIDs([]string{typed}); err == nil || !strings.Contains(err.Error(), "id:"+typed) {
			t.Errorf("%s: %v", typed, err)
		}
	}
}
