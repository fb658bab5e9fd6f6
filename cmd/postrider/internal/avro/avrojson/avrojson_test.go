package avrojson

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

const (
	money = `{"type":"bytes","logicalType":"decimal","precision":5,"scale":2}`
	order = `{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"id","type":"long"},
		{"name":"state","type":{"type":"enum","name":"State","symbols":["NEW","PAID"]},"default":"PAID"},
		{"name":"prices","type":{"type":"array","items":{"type":"map","values":` + money + `}},"default":[]},
		{"name":"parent","type":["null","Order"]}]}`
	events = `[{"type":"record","name":"shop.Noted","fields":[{"name":"id","type":"int"},{"name":"note","type":"string","default":""}]},
		{"type":"record","name":"shop.Paid","fields":[{"name":"id","type":"int"}]},
		{"type":"record","name":"shop.Cancelled","fields":[{"name":"id","type":"int"}]}]`
	renamed = `{"type":"record","name":"shop.Charged","aliases":["Billed"],"fields":[{"name":"cents","type":"int","default":0,"aliases":["amount"]}]}`
	uuid    = `"0190c8e2-0000-7000-8000-00000000000a"`
)

func logical(kind, name string) string {
	return fmt.Sprintf(`{"type":%q,"logicalType":%q}`, kind, name)
}

func recordOf(name string, fields ...string) string {
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(fields, ","))
}

func fieldOf(name, rest string) string { return fmt.Sprintf(`{"name":%q,"type":%s}`, name, rest) }

func parse(t testing.TB, text string, references ...string) *Schema {
	t.Helper()
	s, err := Parse(text, references...)
	testutil.Must(t, err)
	return s
}

// In conversions, an empty back stands for the payload itself.
var conversions = []struct{ schema, payload, avro, back string }{
	{`"boolean"`, `true`, "01", ""},
	{`"long"`, `9007199254740993`, "8280808080808020", ""},
	{`"int"`, `1.20e1`, "18", "12"},
	{`"float"`, `0.1`, "cdcccc3d", ""},
	{`"float"`, `"-Infinity"`, "000080ff", ""},
	{`"string"`, `"<ë"`, "063cc3ab", ""},
	{`"bytes"`, `"AP8="`, "00ff", ""},
	{`{"type":"bytes"}`, `""`, "", ""},
	{`"bytes"`, `"` + strings.Repeat("AAAA", 100) + `"`, strings.Repeat("00", 300), ""},
	{`["bytes"]`, `"AP8="`, "000400ff", ""},
	{`"long"`, `"-9007199254740993"`, "8180808080808020", "-9007199254740993"},
	{`["long","string"]`, `"7"`, "020237", ""},
	{`{"type":"array","items":["null","int"]}`, `["7"]`, "02020e00", "[7]"},
	{recordOf("R", fieldOf("a", `"long"`), fieldOf("b", `["long","string"]`)), `{"a":"1","b":"7"}`, "02020237", `{"a":1,"b":"7"}`},
	{"[" + recordOf("A", fieldOf("id", `"long"`)) + "," + recordOf("B", fieldOf("id", `"string"`)) + "]", `{"id":"7"}`, "020237", ""},
	{renamed, `{"amount":50}`, "64", `{"cents":50}`},
	{"[" + recordOf("Other", fieldOf("note", `"int","default":0`)) + "," + renamed + "]", `{"amount":50}`, "0264", `{"cents":50}`},
	{recordOf("R", fieldOf("a", `"int","default":0,"aliases":["b"]`), fieldOf("b", `"int"`)), `{"b":1}`, "0002", `{"a":0,"b":1}`},
	{`{"type":"map","values":"int"}`, `{}`, "00", ""},
	{`{"type":"fixed","name":"F","size":16}`, `"AAAAAAAAAAAAAAAAAAAAAA=="`, strings.Repeat("00", 16), ""},
	{`["null",{"type":"fixed","name":"a.U","size":16,"logicalType":"uuid"}]`, uuid, "020190c8e200007000800000000000000a", ""},
	{`{"type":"fixed","name":"D","size":12,"logicalType":"duration"}`, `"AQAAAAIAAAADAAAA"`, "010000000200000003000000", ""},
	{`{"type":"fixed","name":"M","size":2,"logicalType":"decimal","precision":2,"scale":2}`, `-0.01`, "ffff", ""},
	{`["null",` + money + `]`, `"1.5"`, "02040096", "1.50"},
	{money, `"010"`, "03e8", "10.00"},
	{logical("bytes", "big-decimal"), `1.5`, "020f02", ""},
	{logical("int", "date"), `"1969-12-31"`, "01", ""},
	{logical("int", "time-millis"), `"00:00:01.5"`, "b817", ""},
	{logical("long", "time-micros"), `1`, "02", `"00:00:00.000001"`},
	{`["null",` + logical("long", "timestamp-millis") + `]`, `"1970-01-01T01:00:00.001999+01:00"`, "0202", `"1970-01-01T00:00:00.001Z"`},
	{logical("long", "timestamp-nanos"), `"1969-12-31T23:59:59.999999999Z"`, "01", ""},
	{logical("long", "local-timestamp-micros"), `"1970-01-01 00:00:00.000002"`, "04", `"1970-01-01T00:00:00.000002"`},
	{logical("long", "unheard-of"), `1`, "02", ""},
	{`["string","null"]`, `null`, "02", ""},
	{`["double","int","long"]`, `9007199254740993`, "048280808080808020", ""},
	{`["bytes","string"]`, `"abcd"`, "020861626364", ""},
	{`["string",{"type":"map","values":"string"}]`, `{"string":"a"}`, "02020c737472696e67026100", ""},
	{`[{"type":"map","values":"string"},"string"]`, `"a"`, "020261", ""},
	{`["null",{"type":"map","values":{"type":"map","values":"int"}}]`, `{}`, "0200", ""},
	{`["null",{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":1}]}]`, `{"a":2}`, "0204", ""},
	{order, `{"id":1,"parent":{"id":2,"state":"NEW"}}`, "0202000204000000", `{"id":1,"parent":{"id":2,"parent":null,"prices":[],"state":"NEW"},"prices":[],"state":"PAID"}`},
	{`{"type":"record","name":"shop.R","fields":[{"name":"a","type":{"type":"enum","name":"E","symbols":["X"]}},{"name":"b","type":["null","E"]}]}`, `{"a":"X","b":"X"}`, "000200", ""},
	{`{"type":"record","name":"shop.R","namespace":"unused","fields":[{"name":"r","type":["null","R"]}]}`, `{"r":{"r":null}}`, "0200", ""},
	{events, `{"id":1,"note":"a"}`, "00020261", ""},
	{events, `{"shop.Cancelled":{"id":1}}`, "0402", `{"id":1}`},
}

func TestSchema_ConvertsBothWays(t *testing.T) {
	for _, c := range conversions {
		s := parse(t, c.schema)
		data, err := s.Encode(nil, []byte(c.payload), Options{})
		if err != nil || hex.EncodeToString(data) != c.avro {
			t.Errorf("%s as %s: got %x, %v, want %s", c.payload, c.schema, data, err, c.avro)
		}
		if back, err := s.Decode(data); err != nil || string(back) != cmp.Or(c.back, c.payload) {
			t.Errorf("%s as %s came back as %s, %v", c.payload, c.schema, back, err)
		}
	}
}

func TestEncode_NamesTheFieldAndNoValue(t *testing.T) {
	const twins = `{"type":"record","name":"A","fields":[{"name":"n","type":["A",{"type":"record","name":"B","fields":[{"name":"n","type":["A","B"]}]}]}]}`
	nested := func(opening string, n int) string {
		return strings.Repeat(opening, n) + "null" + strings.Repeat("}", n)
	}
	for _, c := range [][3]string{
		{order, `{}`, "field id: missing, and the schema has no default"},
		{order, `{"id":1,"parent":{"id":"07"}}`, "field parent.id: expected long, found a string"},
		{`"int"`, `"2147483648"`, "out of range for int"},
		{logical("int", "date"), `"20260131"`, "expected date in the form 2026-01-31"},
		{renamed, `{"amount":1,"cents":2}`, "field amount: not in the schema"},
		{renamed, `{"amount":1.5}`, "field cents: expected int, found a fraction"},
		{recordOf("R", fieldOf("a", `"int","aliases":["c"]`), fieldOf("b", `"int","aliases":["c"]`)), `{"c":1}`, "field a: missing, and the schema has no default"},
		{order, `{"id":1,"parent":[]}`, "field parent: expected null or shop.Order, found an array"},
		{order, `{"id":1,"state":null}`, "field state: expected shop.State, found null"},
		{order, `{"id":1,"state":"LOST"}`, "field state: not a symbol of shop.State"},
		{order, `{"id":1,"prices":[{},{"private":1.001}]}`, "field prices[1][*]: more than 2 decimal places"},
		{order, `{"id":1,"extra":1}`, "field extra: not in the schema"},
		{order, `{"id":1,"a@example.com":1}`, "field [*]: not in the schema"},
		{order, nested(`{"id":1,"parent":`, 10*maxDepth), "the payload is nested too deeply"},
		{twins, nested(`{"n":`, 60), "the payload is nested too deeply"},
		{events, `{"id":1}`, `fits both shop.Paid and shop.Cancelled (choose one by writing {"shop.Paid": {...}})`},
		{events, `{"id":1,"note":1}`, "field note: expected string, found a number"},
		{money, `-1000`, "more than 3 digits before the decimal point"},
		{money, `"1/2"`, "not a decimal number"},
		{money, strings.Repeat("1", 10*maxDigits), "not a decimal number"},
		{`"int"`, `2147483648`, "out of range for int"},
		{`"long"`, `9223372036854775808`, "out of range for long"},
		{`"long"`, `1e999999999`, "out of range for long"},
		{`"long"`, `1.5`, "expected long, found a fraction"},
		{`"float"`, `1e39`, "out of range for float"},
		{`"bytes"`, `"?"`, "not base64"},
		{`{"type":"fixed","name":"F","size":3}`, `"AP8="`, "expected 3 bytes, found 2"},
		{logical("string", "uuid"), `"7"`, "not a UUID"},
		{logical("int", "time-millis"), `86400000`, "out of range for time-millis"},
		{logical("long", "timestamp-nanos"), `"9999-01-01T00:00:00Z"`, "out of range for timestamp-nanos"},
		{logical("long", "timestamp-millis"), `"2020-01-01T00:00:00"`, "expected timestamp-millis in the form 2026-01-31T15:04:05Z"},
		{`"int"`, `1 2`, ErrNotJSON.Error()},
		{`"int"`, ``, ErrNotJSON.Error()},
		{`"string"`, "\"\xff\"", ErrNotJSON.Error()},
	} {
		if _, err := parse(t, c[0]).Encode(nil, []byte(c[1]), Options{}); err == nil || err.Error() != c[2] {
			t.Errorf("%.80s: got %v, want %s", c[1], err, c[2])
		}
	}
}

func TestEncode_OptionsChooseTheRecord(t *testing.T) {
	schema := strings.Replace(events, `"shop.Cancelled"`, `"shop.Cancelled","aliases":["Dropped"]`, 1)
	for record, want := range map[string]string{"": "00020261", "shop.Paid": "0202", "Cancelled": "0402", "shop.Dropped": "0402"} {
		o := Options{IgnoreUnknown: true, Record: record}
		if data, err := parse(t, schema).Encode(nil, []byte(`{"id":1,"note":"a","extra":1}`), o); err != nil || hex.EncodeToString(data) != want {
			t.Errorf("%+v: got %x, %v, want %s", o, data, err, want)
		}
	}
}

func TestDecode_RefusesDamagedData(t *testing.T) {
	for data, want := range map[string]string{"\x04a": "incomplete", "\x02abc": "2 bytes follow", "\x02\xff": "not UTF-8"} {
		if _, err := parse(t, `"string"`).Decode([]byte(data)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", data, err, want)
		}
	}
}

func TestEncode_TakesTheCommonFormsOfATime(t *testing.T) {
	for kind, forms := range map[string][]string{
		"timestamp-millis": {
			"2026-01-31T15:04:00Z", "2026-01-31T15:04Z", "2026-01-31t15:04:00z", "2026-01-31T15:04:00.000+0000", "2026-01-31 15:04:00+00",
			"2026-01-31T20:34+0530", "2026-01-31T14:04:00,0-01", "2026-01-31T16:04+01:00[Europe/Paris]", "2026-01-31T15:04Z[UTC]",
			"2026-01-31 15:04:00 UTC", "2026-01-31 16:04:00 +0100", "2026-01-31 16:04:00 +0100 CET", "2026-01-31 9:04:00-06:00",
		},
		"local-timestamp-micros": {"2026-01-31T15:04:00", "2026-01-31T15:04", "2026-01-31 15:04"},
		"time-micros":            {"15:04:00", "15:04"},
	} {
		s := parse(t, logical("long", kind))
		for _, form := range forms {
			data, err := s.Encode(nil, []byte(`"`+form+`"`), Options{})
			if back, _ := s.Decode(data); err != nil || string(back) != `"`+forms[0]+`"` {
				t.Errorf("%s came back as %s, %v", form, back, err)
			}
		}
	}
	for _, c := range [][2]string{ // each would need a guess
		{"timestamp-millis", "2026-01-31T15:04"},
		{"timestamp-millis", "2026-01-31 15:04:00 CET"},
		{"timestamp-millis", "15:04Z"},
		{"timestamp-millis", "2026-01-31T15:04[Europe/Paris]"},
		{"local-timestamp-micros", "2026-01-31T15:04+01"},
		{"time-micros", "15:04Z"},
	} {
		if _, err := parse(t, logical("long", c[0])).Encode(nil, []byte(`"`+c[1]+`"`), Options{}); err == nil {
			t.Errorf("%s took %s", c[0], c[1])
		}
	}
}

// lenient are fields that Java's parser accepts. Each takes the member "AP8=" as plain bytes.
var lenient = []string{
	`{"type":"bytes","logicalType":"decimal","scale":2}`,
	`{"type":"bytes","logicalType":"decimal","precision":"9","scale":2}`,
	`{"type":"bytes","logicalType":"decimal","precision":2,"scale":3}`,
	`{"type":"bytes","logicalType":"decimal","precision":2,"scale":-1}`,
	`{"type":"bytes","logicalType":"decimal","precision":0}`,
	`["null",{"type":"fixed","name":"F","size":2,"logicalType":"decimal","precision":5}]`,
	`{"type":"fixed","name":"F","namespace":null,"size":2,"doc":null,"aliases":null}`,
	`{"type":"bytes","logicalType":null}`,
	`"bytes","order":"ASCENDING"`,
	`"bytes","aliases":["a","b","b","not-a-name"]`,
	`{"type":"fixed","name":"F","size":2,"aliases":["F","R"]}`,
}

func TestParse_PassesOverWhatJavaDoes(t *testing.T) {
	for _, rest := range lenient {
		for _, parse := range []func(string, ...string) (*Schema, error){Parse, ParseWriter} {
			s, err := parse(`"R"`, recordOf("R", fieldOf("a", rest)))
			testutil.Must(t, err)
			data, err := s.Encode(nil, []byte(`{"a":"AP8="}`), Options{})
			if back, _ := s.Decode(data); err != nil || string(back) != `{"a":"AP8="}` {
				t.Errorf("%s: got %s, %v", rest, back, err)
			}
		}
	}
	s := parse(t, recordOf("R", fieldOf("a", `{"type":"map","values":"long"},"default":{"order":9007199254740993}`)))
	data, err := s.Encode(nil, []byte("{}"), Options{})
	if back, _ := s.Decode(data); err != nil || string(back) != `{"a":{"order":9007199254740993}}` {
		t.Errorf("a default was changed to %s, %v", back, err)
	}
}

func TestSchema_Likeness(t *testing.T) {
	const micros = `{"type":"long","connect.name":"MicroTimestamp"}`
	with := func(name, at string) string { return recordOf(name, fieldOf("at", `["null",`+at+`]`)) }
	for text, want := range map[string]Likeness{
		with("R", micros): Same,
		recordOf("R", fieldOf("at", `["null",`+micros+`],"doc":"When.","default":null`)): Same,
		with("Other", micros): Equivalent,
		with("R", `"long"`):   Equivalent,
		with("R", `{"type":"long","connect.name":"Timestamp"}`): Different,
		with("R", logical("long", "timestamp-millis")):          Different,
		with("R", `"int"`): Different,
		recordOf("R", fieldOf("at", `[`+micros+`,"null"]`)):   Different,
		recordOf("R", fieldOf("when", `["null",`+micros+`]`)): Different,
		with("R", `"R"`): Different,
		recordOf("R"):    Different,
	} {
		if got := parse(t, text).Likeness(parse(t, with("R", micros))); got != want {
			t.Errorf("%s: got %d, want %d", text, got, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, rest := range lenient {
		f.Add(recordOf("R", fieldOf("a", rest)), `{"a":"AP8="}`)
	}
	for _, c := range conversions {
		f.Add(c.schema, c.payload)
	}
	f.Add(logical("long", "timestamp-millis"), `"2026-01-31T16:04+01[Europe/Paris]"`)
	f.Fuzz(func(t *testing.T, text, payload string) {
		s, err := Parse(text)
		if err != nil {
			return
		}
		_, err = ParseWriter(text)
		testutil.Must(t, err)
		if _, err := s.Encode(nil, []byte(payload), Options{}); err == nil && !json.Valid([]byte(payload)) {
			t.Errorf("encoded %q", payload)
		}
	})
}

func FuzzSchema(f *testing.F) {
	var schemas []*Schema
	for i, c := range conversions {
		schemas = append(schemas, parse(f, c.schema))
		f.Add(uint8(i), []byte(c.payload))
	}
	f.Fuzz(func(t *testing.T, i uint8, input []byte) {
		s := schemas[int(i)%len(schemas)]
		if text, err := s.Decode(input); err == nil && !json.Valid(text) {
			t.Errorf("decoded to %q", text)
		}
		if data, err := s.Encode(nil, input, Options{}); err == nil {
			_, err = s.Decode(data)
			testutil.Must(t, err)
		}
	})
}

func BenchmarkEncode(b *testing.B) {
	s, payload := parse(b, order), []byte(`{"id":1042,"state":"NEW","prices":[{"net":10.5,"tax":2.1}],"parent":{"id":7}}`)
	for b.Loop() {
		if _, err := s.Encode(nil, payload, Options{}); err != nil {
			b.Fatal(err)
		}
	}
}

func TestEncode_DropsNoInvalidFieldToFitAnotherRecord(t *testing.T) {
	s := parse(t, `[{"type":"record","name":"Paid","fields":[{"name":"id","type":"int"}]},
		{"type":"record","name":"Refunded","fields":[{"name":"id","type":"int"},{"name":"amount","type":`+money+`}]}]`)
	data, err := s.Encode(nil, []byte(`{"id":1,"amount":0.001,"extra":1}`), Options{IgnoreUnknown: true})
	if want := "field amount: more than 2 decimal places"; err == nil || err.Error() != want {
		t.Errorf("got %x, %v, want %s", data, err, want)
	}
}
