package avrojson

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"time"
	"unicode/utf8"

	"github.com/twmb/avro"

	"github.com/postrider/postrider/outbox"
)

// Decode returns the JSON of one Avro value. The members of each object are sorted by name.
func (s *Schema) Decode(data []byte) ([]byte, error) {
	if s.isBare() {
		data = append(binary.AppendVarint(nil, int64(len(data))), data...)
	}
	var native any
	rest, err := s.codec.Decode(data, &native, avro.TaggedUnions())
	if err != nil { // its text may quote a value
		return nil, errors.New("the data is incomplete or was written with another schema")
	}
	if len(rest) > 0 {
		return nil, fmt.Errorf("%d bytes follow the end of the value", len(rest))
	}
	value, err := plain(s.root, native)
	if err != nil {
		return nil, err
	}
	var text bytes.Buffer
	out := json.NewEncoder(&text)
	out.SetEscapeHTML(false)
	err = out.Encode(value)
	return bytes.TrimSuffix(text.Bytes(), []byte("\n")), err
}

var errNotText = errors.New("not UTF-8")

// plain converts a value of the library to one for package json. It reuses maps and slices.
func plain(n *node, native any) (_ any, err error) {
	switch v := native.(type) {
	case map[string]any:
		return plainObject(n, v)
	case []any:
		for i := range v {
			if v[i], err = plain(n.element, v[i]); err != nil {
				return nil, within(fmt.Sprintf("[%d]", i), err)
			}
		}
	case string:
		if !utf8.ValidString(v) {
			return nil, errNotText
		}
	case float32:
		return plainFloat(v), nil
	case float64:
		return plainFloat(v), nil
	case *big.Rat:
		places, _ := v.FloatPrec()
		return json.Number(v.FloatString(max(places, n.scale))), nil
	case time.Time:
		return v.UTC().Format(timeFormats[n.logical].layout), nil
	case time.Duration:
		if v < 0 || v >= day {
			return nil, n.outOfRange()
		}
		return time.Time{}.Add(v).Format(clockLayout), nil
	case [16]byte:
		return outbox.ID(v).String(), nil
	case avro.Duration:
		raw := v.Bytes()
		return raw[:], nil
	}
	return native, nil
}

// plainObject converts a record, a map, or the wrapper that names a union's branch.
func plainObject(n *node, members map[string]any) (_ any, err error) {
	for _, b := range n.branches {
		if value, ok := members[b.name]; ok {
			return plain(b, value)
		}
	}
	for _, f := range n.fields {
		if members[f.name], err = plain(f.node, members[f.name]); err != nil {
			return nil, within("."+f.name, err)
		}
	}
	if n.kind != "map" {
		return members, nil
	}
	for key, value := range members {
		if !utf8.ValidString(key) {
			return nil, within("[*]", errNotText)
		}
		if members[key], err = plain(n.element, value); err != nil {
			return nil, within("[*]", err)
		}
	}
	return members, nil
}

// plainFloat returns a string for a value that JSON has no number for.
func plainFloat[F float32 | float64](f F) any {
	switch wide := float64(f); {
	case math.IsNaN(wide):
		return "NaN"
	case math.IsInf(wide, 1):
		return "Infinity"
	case math.IsInf(wide, -1):
		return "-Infinity"
	}
	return f
}
