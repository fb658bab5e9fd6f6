package connect

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/postrider/postrider/internal/test/testutil"
)

func expanded(x Expansion, c Converter, text string) string {
	d, ok := x.Expand("payload", text)
	if !ok {
		d = Data{scalars[String], text}
	}
	return string(c.Convert(d, 0))
}

// The file has what Debezium 3.7.1 sent through Kafka Connect 4.4.0.
func TestExpand_GivesDebeziumsValues(t *testing.T) {
	file, err := os.ReadFile("testdata/expansions.jsonl")
	testutil.Must(t, err)
	for line := range bytes.Lines(file) {
		var c struct{ Payload, Schema, Kept, Text string }
		testutil.Must(t, json.Unmarshal(line, &c))
		_, bare, _ := strings.Cut(strings.TrimSuffix(c.Schema, "}"), `},"payload":`)
		for _, pair := range [][2]string{
			{expanded(Expansion{}, AsJSONSchema, c.Payload), c.Schema},
			{expanded(Expansion{}, AsJSON, c.Payload), bare},
			{expanded(Expansion{}, AsString, c.Payload), c.Text},
			{expanded(Expansion{KeepNulls: true, KeepEmptyArrays: true}, AsJSONSchema, c.Payload), c.Kept},
		} {
			if pair[0] != pair[1] {
				t.Errorf("%s:\n got %s\nwant %s", c.Payload, pair[0], pair[1])
			}
		}
	}
}

func TestExpand_KeepsTheNestedMembersOfAllObjects(t *testing.T) {
	got := expanded(Expansion{}, AsJSON, `{"a":[{"o":{"p":1}},{"z":true,"o":{"q":2}}]}`)
	if want := `{"a":[{"o":{"p":1,"q":null},"z":null},{"o":{"p":null,"q":2},"z":true}]}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestExpand_LeavesAPayloadBeyondItsLimitsAlone(t *testing.T) {
	long := strings.Repeat("n", 1<<20)
	for name, text := range map[string]string{
		"depth":       strings.Repeat(`{"a":`, 10*maxDepth) + "1" + strings.Repeat("}", 10*maxDepth),
		"added nulls": `{"a":[{"` + long + `":1}` + strings.Repeat(",{}", 10*expansionBudget>>20) + "]}",
		"paths":       `{"` + long + `":[{}` + strings.Repeat(",{}", 10*expansionBudget>>20) + "]}",
	} {
		if _, ok := (Expansion{}).Expand("payload", text); ok {
			t.Errorf("%s: expanded", name)
		}
	}
}

func FuzzExpand(f *testing.F) {
	f.Add(`{"a":[{"b":[[1]],"c":"\ud83d\ude9a\n"},{"b":[],"d":null}],"e":-1.5e9} x`, true)
	f.Add(`{"a":[{"b":[null]},{"b":[{}]}]}`, false)
	f.Fuzz(func(t *testing.T, text string, keep bool) {
		if !utf8.ValidString(text) {
			return
		}
		if got := expanded(Expansion{keep, keep}, AsJSONSchema, text); !json.Valid([]byte(got)) {
			t.Errorf("not JSON: %s", got)
		}
		if got, ok := binlogJSON(text); ok && !json.Valid([]byte(got.(string))) {
			t.Errorf("not JSON: %s", got)
		}
	})
}

func TestColumn_ConvertsEachType(t *testing.T) {
	for _, c := range [][4]string{ // declaration, text, header, JSON
		{"string", "ë<🚚", "ë<🚚", `"ë<\uD83D\uDE9A"`},
		{"int64", "18446744073709551615", "-1", "-1"},
		{"boolean", "1", "true", "true"},
		{"float", "1.100000023841858", "1.1", "1.1"},
		{"decimal(10,2)", "-1.28", "-1.28", `"gA=="`},
		{"decimal(10,2)", "1.28", "1.28", `"AIA="`},
		{"decimal(10,3)", "0.01", "0.010", `"Cg=="`},
		{"decimal(10,8)", "0", "0E-8", `"AA=="`},
		{"bytes", "00ff", "AP8=", `"AP8="`},
		{"base64_url_safe", "ffff", "__8=", `"__8="`},
		{"date", "1969-12-31", "-1", "-1"},
		{"connect_date", "2026-03-01", "2026-03-01", "20513"},
		{"timestamp_micros", "1969-12-31T23:59:59.9995", "-500", "-500"},
		{"zoned_timestamp(3)", "2026-03-01T10:00:02+09:00", "2026-03-01T01:00:02.000Z", `"2026-03-01T01:00:02.000Z"`},
		{"binlog_json", `[1e20, 1.50]`, "[100000000000000000000,1.50]", `"[100000000000000000000,1.50]"`},
	} {
		column, err := ParseColumn(c[0])
		testutil.Must(t, err)
		d, err := column.Read(c[1])
		if got := fmt.Sprintf("%s %s", AsSimple.Convert(d, 0), AsJSON.Convert(d, 0)); err != nil || got != c[2]+" "+c[3] {
			t.Errorf("%q: %s, %v", c, got, err)
		}
	}
	for _, wrong := range []string{"", "text", "decimal", "int32(3)", "zoned_timestamp", "int32 default 'x'"} {
		if _, err := ParseColumn(wrong); err == nil {
			t.Errorf("%q is accepted", wrong)
		}
	}
}

func TestRename_FollowsJava(t *testing.T) {
	for _, c := range [][4]string{
		{"(.*)", "$1_events", "a", "a_events"},
		{"(?<v>.*)", `x\.${v}`, "a", "x.a"},
		{"b", "c", "ab", "ab"},
		{`(?<x>\w+)-(\w*?)`, "$2_${x}$10", "a-b", "_aa0b"},
	} {
		r, err := NewRename(c[0], c[1])
		if testutil.Must(t, err); r.Apply(c[2]) != c[3] {
			t.Errorf("%q: %s", c, r.Apply(c[2]))
		}
	}
	for _, c := range [][2]string{{"(?!a).*", "x"}, {"[a-z&&[^b]]", "x"}, {"a)(b", "x"}, {".*", "$1"}, {".*", "${v}"}, {".*", "$v"}} {
		if _, err := NewRename(c[0], c[1]); err == nil {
			t.Errorf("%q is accepted", c)
		}
	}
}
