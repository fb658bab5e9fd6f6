package avroconverter

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"strconv"

	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connect"
)

// appendValue appends the Avro encoding of a value that JsonConverter has written. whole says that
// it is the entire key or value, in which case plain bytes have no length.
func appendValue(dst []byte, s *connectSchema, value any, whole bool) (_ []byte, err error) {
	if s.Optional {
		if value == nil {
			return binary.AppendVarint(dst, int64(s.nullBranch())), nil
		}
		dst, whole = binary.AppendVarint(dst, int64(1-s.nullBranch())), false
	}
	switch v := value.(type) {
	case bool:
		if v {
			return append(dst, 1), nil
		}
		return append(dst, 0), nil
	case json.Number:
		return appendNumber(dst, s, v.String())
	case string:
		return appendString(dst, s, v, whole)
	case []any:
		if len(v) > 0 {
			dst = binary.AppendVarint(dst, int64(len(v)))
		}
		for _, item := range v {
			if dst, err = appendValue(dst, s.Items, item, false); err != nil {
				return nil, err
			}
		}
		return append(dst, 0), nil
	case map[string]any:
		for _, f := range s.Fields {
			if dst, err = appendValue(dst, f, v[f.Field], false); err != nil {
				return nil, err
			}
		}
		return dst, nil
	}
	return nil, fmt.Errorf("a value of the type %s is null, but not optional", s.Type)
}

func appendString(dst []byte, s *connectSchema, text string, whole bool) ([]byte, error) {
	switch s.Type {
	case connect.String:
		return append(binary.AppendVarint(dst, int64(len(text))), text...), nil
	case connect.Bytes:
		raw, err := base64.StdEncoding.DecodeString(text)
		if !whole {
			dst = binary.AppendVarint(dst, int64(len(raw)))
		}
		return append(dst, raw...), err
	}
	return appendNumber(dst, s, text) // NaN or an infinity
}

func appendNumber(dst []byte, s *connectSchema, text string) ([]byte, error) {
	const javaNaN = 0x7FF8 << 48 // Go's has another payload
	switch s.Type {
	case connect.Float:
		if f, err := strconv.ParseFloat(text, 32); err == nil {
			return binary.LittleEndian.AppendUint32(dst, math.Float32bits(float32(f))), nil
		}
	case connect.Double:
		if text == "NaN" {
			return binary.LittleEndian.AppendUint64(dst, javaNaN), nil
		}
		if f, err := strconv.ParseFloat(text, 64); err == nil {
			return binary.LittleEndian.AppendUint64(dst, math.Float64bits(f)), nil
		}
	default:
		if n, err := strconv.ParseInt(text, 10, 64); err == nil && (s.Type == connect.Int64 || n == int64(int32(n))) {
			return binary.AppendVarint(dst, n), nil
		}
	}
	return nil, fmt.Errorf("a number is out of range for %s", s.Type)
}
