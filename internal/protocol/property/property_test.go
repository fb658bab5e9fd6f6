package property

import (
	"maps"
	"math"
	"testing"
	"time"
)

func TestText_WritesEachKindOfValue(t *testing.T) {
	t.Parallel()
	for want, value := range map[string]any{
		"": nil, "a": "a", "0": int32(0), "false": false, "1.5": float32(1.5), "NaN": math.NaN(), "/w==": []byte{0xff},
		"18446744073709551615": uint64(math.MaxUint64), "1970-01-01T00:00:01Z": time.Unix(1, 0),
		`[{"1":"+Inf","count":2},null]`: []any{map[any]any{"count": int64(2), 1: math.Inf(1)}, nil},
	} {
		if got := Text(value); got != want {
			t.Errorf("%#v is written as %q, want %q", value, got, want)
		}
	}
}

func TestMap_LosesNoValue(t *testing.T) {
	t.Parallel()
	var m Map
	m.SetField("absent", "")
	m.SetField("absent", (*string)(nil))
	m.SetField("absent", time.Time{})
	m.SetField("absent", nil)
	m.SetRepeated("once", []string{"a"})
	if m != nil {
		t.Errorf("absent fields became %v", m)
	}
	m.SetField("n", new(uint32(0)))
	m.Set("n", 1)
	m.SetRepeated("tag", []string{"a", "b"})
	if want := (Map{"n": "0", "n.2": "1", "tag.1": "a", "tag.2": "b"}); !maps.Equal(m, want) {
		t.Errorf("got %v, want %v", m, want)
	}
}

func TestStable_LeavesOutWhatARedeliveryChanges(t *testing.T) {
	t.Parallel()
	got := Stable(Map{"amqp-type": "a&b", "n": "1", "x-delivery-count": "2", "x-death": "[]", "x-opt-locked-until": "3", "traceparent.2": "4"})
	if want := "amqp-type=a%26b&n=1"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPack_IsReversible(t *testing.T) {
	t.Parallel()
	headers, properties := Map{"n": "text"}, Map{"n": "1", "a=b": "\xff&"}
	if gotHeaders, got := Unpack(Pack(headers, properties)); !maps.Equal(gotHeaders, headers) || !maps.Equal(got, properties) {
		t.Errorf("headers %q, properties %q", gotHeaders, got)
	}
}
