package catalog

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestDescribe_Fields(t *testing.T) {
	for name, c := range map[string]struct {
		events []event
		want   string
	}{
		"optional and null": {events(`{"id":1,"note":null}`, `{"id":2.5,"note":"x","paid":true}`), "id:number, note:string or null, paid?:boolean"},
		"nested": {
			events(`{"to":{"city":"a"},"lines":[]}`, `{"to":{"city":"b"},"lines":[{"sku":"x","n":1},{"sku":"y"}]}`),
			"lines:array, lines[]:object, lines[].n?:number, lines[].sku:string, to:object, to.city:string",
		},
		"no object":           {events(`[1]`, `"x"`), "(payload):array or string, []:number"},
		"a huge number":       {events(`{"n":1e999}`), "n:number"},
		"fields with digits":  {events(`{"id":1,"sha256":"","address_line_1":"","last_30_days":1,"größe":1}`), "address_line_1:string, größe:number, id:number, last_30_days:number, sha256:string"},
		"a map by number":     {events(`{"by":{"17":{"n":1,"s":""}}}`), "by:object, by.*:object, by.*.n:number, by.*.s:string"},
		"a map by word":       {events(`{"by":{"alice":1}}`, `{"by":{"bob":1,"alice":2}}`, `{"by":{"carol":1}}`), "by:object, by.*:number"},
		"a map at the top":    {events(`{"alice":1}`, `{"bob":"x"}`), "*:string or number"},
		"data beside a field": {events(`{"sum":1,"alice":1}`, `{"sum":1,"bob":1}`, `{"sum":1,"carol":1}`), "sum:number, *:number"},
		"the key as a name":   {[]event{{key: "alice", payload: `{"alice":1,"s":""}`}}, "s:string, *:number"},
		"a value as a name":   {slices.Repeat(events(`{"owner":"alice","shares":{"alice":1,"bob":2}}`), 9), "owner:string, shares:object, shares.*:number"},
		"a discriminator":     {slices.Repeat(events(`{"type":"card","card":{"n":1}}`), 2), "card:object, card.n:number, type:string"},
		"values at the top":   {events(`{"owner":"alice","alice":{}}`, `{"owner":"bob","bob":{}}`), "owner:string, *:object"},
		"a value seen once":   {events(`{"in":{"owner":"alice","alice":{}}}`), "in:object, in.owner:string, in.*:object"},
		"a header's value":    {slices.Repeat([]event{{headers: `{"of":"order","for":"acme"}`, payload: `{"order":1,"acme":""}`}}, 2), "order:number, *:string"},
		"a value by chance":   {events(`{"to":{"by":"fax","fax":"a","sms":""}}`, `{"to":{"by":"","fax":"b","sms":""}}`), "to:object, to.by:string, to.fax:string, to.sms:string"},
		"a value at times":    {events(`{"won":"alice","by":{"alice":1,"bob":2}}`, `{"won":"","by":{"alice":1,"bob":2}}`), "by:object, by.*:number, won:string"},
		"values in turn":      {events(`{"owner":"alice","by":{"alice":1,"bob":2}}`, `{"owner":"bob","by":{"alice":1,"bob":2}}`), "by:object, by.*:number, owner:string"},
		"a map of two types":  {slices.Repeat(events(`{"by":{"alice":1}}`, `{"by":{"bob":"x"}}`), 5), "by:object, by.*:string or number"},
		"a random token":      {events(`{"cus_QXgBoLkPzaRtYw":1,"by_representative_QXgBoLkPzaRtYw":1,"cf_PDFDownloadURL":"","NO_ACKNOWLEDGEMENT":1}`), "NO_ACKNOWLEDGEMENT:number, cf_PDFDownloadURL:string, *:number"},
		"too small to tell":   {events(`{"by":{"alice":1,"bob":2}}`), "by:object"},
	} {
		if got := outline(catalogOf(t, c.events).Describe()[Kind{"orders", "order.placed", 0}]); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, c.want)
		}
	}
}

func TestDescribe_SaysWhereTheSampleIsTooSmall(t *testing.T) {
	one := events(`{"by":{"alice":1}}`)
	contains(t, shown(catalogOf(t, one)), "too small to tell which fields are optional", "by: members hidden")
	if got := shown(catalogOf(t, slices.Repeat(one, fewEvents))); strings.Contains(got, "too small") {
		t.Errorf("a needless warning: %s", got)
	}
	tenants := []event{{topic: "acme.orders", typ: "placed", payload: "1"}, {topic: "globex.orders", typ: "placed", payload: "1"}}
	contains(t, shown(catalogOf(t, tenants)), "similar ones differ in an id")
	contains(t, shown(catalogOf(t, []event{{topic: "chat.alice"}, {topic: "chat.bob"}})), "similar ones differ in an id")
	contains(t, shown(catalogOf(t, slices.Repeat(one, sampleEvents+1))), "only the newest events")
}

var otherPayloads = []event{
	{contentType: "application/x-protobuf", payload: "\x08\x01"},
	{contentType: "multipart/mixed; boundary=secret", payload: "x"},
	{contentType: "secret", payload: "x"},
	{contentType: "Application/Vnd.Shop+JSON; charset=utf-8", payload: `{"id":1}`},
	{payload: `{"id":1} {}`},
	{payload: ""},
	{tombstone: true},
}

func TestDescribe_ListsOtherPayloadsByContentType(t *testing.T) {
	contains(t, shown(catalogOf(t, otherPayloads)), "1 event (application/octet-stream), 1 event (application/vnd.shop+json), "+
		"1 event (application/x-protobuf), 2 events (invalid JSON), 1 event (multipart/mixed), 1 event (tombstone): id:number")
}

func TestDescribe_FoldsIDsInTopics(t *testing.T) {
	for topic, want := range map[string]string{
		"orders.17": "orders.{id}", "tenant-7/user42": "tenant-{id}/{id}", "orders.v12": "orders.v12", "s3.k8s": "s3.k8s",
		"a.0198c2a4-0000-7000-8000-00000000000a.b": "a.{id}.b", "mail.jo.doe@example.com": "mail.{id}", "orders@v2": "orders@v2",
		"org_ZpKwQaLmXbRtYc.cus_QXgBoLkPzaRtYw.eu": "org_{id}.cus_{id}.eu", "user_MFAResetViaSMS": "user_MFAResetViaSMS",
		"alice.inbox.alice": "{id}.inbox.{id}", "malice.inbox": "malice.inbox", "a{b}?#": "a%7Bb%7D%3F%23",
	} {
		if got := catalogOf(t, []event{{topic: topic, key: "alice"}}).Describe().Kinds()[0].Topic; got != want {
			t.Errorf("%s became %s, want %s", topic, got, want)
		}
	}
}

func TestDescribe_FoldsOnlyTopicsThatAgree(t *testing.T) {
	var alike, unlike, untyped []event
	for name := range strings.FieldsSeq("acme globex initech umbrella big-corp") {
		alike = append(alike, event{topic: "shop." + name + ".orders", typ: "created", payload: `{"id":1}`})
		unlike = append(unlike, event{topic: "shop." + name, typ: "created", payload: fmt.Sprintf(`{"%s":1}`, name)})
		untyped = append(untyped, event{topic: "orders." + name, payload: `{"id":1}`})
	}
	if got := shown(catalogOf(t, alike)); got != "shop.{id}.orders created: 5 events (application/json): id:number []\n" {
		t.Error(got)
	}
	if d := catalogOf(t, append(unlike, untyped...)).Describe(); len(d) != 10 {
		t.Errorf("folded to %v", d.Kinds())
	}
}

func TestDescribe_KeepsTopicsApartThatShareOnlyAnEnvelope(t *testing.T) {
	for _, each := range []int{1, fewEvents} {
		var all []event
		for i := range manyUntypedTopics {
			payload := fmt.Sprintf(`{"id":1,"data":{"object":{"id":1,"%s":"x"}}}`, letters(i))
			all = append(all, event{topic: letters(i), typ: "created", payload: payload}, event{topic: "shop." + letters(i), payload: payload})
		}
		if d := catalogOf(t, slices.Repeat(all, each)).Describe(); len(d) != len(all) {
			t.Errorf("%d events of each topic: folded to %v", each, d.Kinds())
		}
	}
}

func TestDescribe_FoldsTenantsThatHaveNamesOfTheirOwn(t *testing.T) {
	var all []event
	for i := range manyTopics {
		all = append(all, event{topic: "usage." + letters(i), typ: "billed", payload: fmt.Sprintf(`{"meta":{"n":1,"s":""},"seats":{"%s":1}}`, letters(i))})
	}
	all[0].payload = strings.Replace(all[0].payload, `"n":1`, `"n":1,"vat":""`, 1)
	const want = "usage.{id} billed: 25 events (application/json): meta:object, meta.n:number, meta.s:string, meta.vat?:string, seats:object, seats.*:number []\n"
	if got := shown(catalogOf(t, slices.Repeat(all, fewEvents))); got != want {
		t.Error(got)
	}
}

// letters spells a number without digits.
func letters(n int) string {
	return strings.Map(func(digit rune) rune { return digit - '0' + 'g' }, fmt.Sprint(n))
}

func wideObject(members int, value string) string {
	parts := []string{`"a":true`}
	for i := range members {
		parts = append(parts, fmt.Sprintf(`"%s":%s`, letters(i), value))
	}
	return "{" + strings.Join(parts, ",") + "}"
}

func deepObject(depth int) string {
	return strings.Repeat(`{"n":1,"in":`, depth) + "1" + strings.Repeat("}", depth)
}

func TestDescribe_CutsOffDeepAndWidePayloads(t *testing.T) {
	for name, c := range map[string]struct {
		payload, note string
		most          int
	}{
		"deep":        {deepObject(10 * maxDepth), "too deep or too wide", 2 * maxDepth},
		"wide":        {wideObject(10*maxMembers, "1"), "too many members", maxMembers + 1},
		"many fields": {wideObject(250, wideObject(200, "1")), "too many members", maxFieldsOfKind + 2*maxMembers},
		"too deep":    {deepObject(20_000), "unread payloads", 0},
		"too wide":    {"[" + strings.Repeat("{},", 10*maxObjects) + "1]", "unread payloads", 0},
		"too large":   {`"` + strings.Repeat("x", maxPayload) + `"`, "unread payloads", 0},
	} {
		fields, notes := catalogOf(t, events(c.payload, c.payload)).Describe()[Kind{"orders", "order.placed", 0}].Fields()
		if len(fields) > c.most || !strings.Contains(strings.Join(notes, "\n"), c.note) {
			t.Errorf("%s: %d fields, and the notes %.300q", name, len(fields), notes)
		}
	}
}
