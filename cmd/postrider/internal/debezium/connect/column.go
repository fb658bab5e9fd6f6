package connect

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// The names of logical types that change how a value is used.
const (
	decimalName      = "org.apache.kafka.connect.data.Decimal"
	connectDate      = "org.apache.kafka.connect.data.Date"
	connectTimestamp = "org.apache.kafka.connect.data.Timestamp"
	timestampMillis  = "io.debezium.time.Timestamp"
	timestampMicros  = "io.debezium.time.MicroTimestamp"
)

// Column gives the values of a table's column the types that Debezium gives them.
type Column struct {
	Schema   *Schema
	typeName string
	columnType
}

// columnType has either fromText or, for a binary column, fromBytes.
type columnType struct {
	base      Type
	logical   string
	fromText  func(string) (any, bool)
	fromBytes func([]byte) any
}

var columnTypes = map[string]columnType{
	"string":      {String, "", asText, nil},
	"json":        {String, "io.debezium.data.Json", asText, nil},
	"binlog_json": {String, "io.debezium.data.Json", binlogJSON, nil},
	"uuid":        {String, "io.debezium.data.Uuid", asText, nil},
	"xml":         {String, "io.debezium.data.Xml", asText, nil},
	"enum":        {String, "io.debezium.data.Enum", asText, nil},

	"int8":    {Int8, "", asInteger, nil},
	"int16":   {Int16, "", asInteger, nil},
	"int32":   {Int32, "", asInteger, nil},
	"int64":   {Int64, "", asInteger, nil},
	"float":   {Float, "", func(s string) (any, bool) { f, err := strconv.ParseFloat(s, 32); return float32(f), err == nil }, nil},
	"double":  {Double, "", func(s string) (any, bool) { f, err := strconv.ParseFloat(s, 64); return f, err == nil }, nil},
	"boolean": {Boolean, "", func(s string) (any, bool) { b, err := strconv.ParseBool(s); return b, err == nil }, nil},
	"decimal": {Bytes, decimalName, nil, nil}, // its arguments complete it

	"bytes":           {Bytes, "", nil, func(b []byte) any { return b }},
	"hex":             {String, "", nil, func(b []byte) any { return hex.EncodeToString(b) }},
	"base64":          {String, "", nil, func(b []byte) any { return base64.StdEncoding.EncodeToString(b) }},
	"base64_url_safe": {String, "", nil, func(b []byte) any { return base64.URLEncoding.EncodeToString(b) }},

	"date":              {Int32, "io.debezium.time.Date", asDays, nil},
	"connect_date":      {Int32, connectDate, asDays, nil},
	"time_micros":       {Int64, "io.debezium.time.MicroTime", asTimeOfDay, nil},
	"timestamp_millis":  {Int64, timestampMillis, sinceEpoch(time.Time.UnixMilli), nil},
	"timestamp_micros":  {Int64, timestampMicros, sinceEpoch(time.Time.UnixMicro), nil},
	"connect_timestamp": {Int64, connectTimestamp, sinceEpoch(time.Time.UnixMilli), nil},
	"zoned_timestamp":   {String, "io.debezium.time.ZonedTimestamp", nil, nil}, // likewise
}

var declaration = regexp.MustCompile(`(?s)^(\w+)(?:\((.*?)\))?( not null)?( default '(.*)')?$`)

// ParseColumn reads a declaration of the form TYPE[(ARGUMENTS)] [not null] [default 'TEXT'].
func ParseColumn(text string) (*Column, error) {
	m := declaration.FindStringSubmatch(text)
	if m == nil {
		return nil, errors.New("not of the form TYPE [not null] [default 'TEXT']")
	}
	t, known := columnTypes[m[1]]
	if !known {
		return nil, fmt.Errorf("type %q is not one of %s", m[1], strings.Join(slices.Sorted(maps.Keys(columnTypes)), ", "))
	}
	c := &Column{Schema: &Schema{Type: t.base, Name: t.logical, Optional: m[3] == ""}, typeName: m[1], columnType: t}
	if t.logical != "" {
		c.Schema.Version = int64(1)
	}
	if err := c.applyArguments(m[2]); err != nil {
		return nil, err
	}
	if m[4] != "" {
		d, err := c.Read(m[5])
		if err != nil {
			return nil, fmt.Errorf("default: %w", err)
		}
		c.Schema.Default = d.Value
	}
	return c, nil
}

func (c *Column) applyArguments(arguments string) error {
	switch c.typeName {
	case "enum":
		c.Schema.Parameters = [][2]string{{"allowed", arguments}}
	case "decimal":
		var precision, scale uint16
		if _, err := fmt.Sscanf(arguments, "%d,%d", &precision, &scale); err != nil {
			return errors.New("decimal needs a precision and a scale, as in decimal(10,2)")
		}
		c.Schema.Parameters = [][2]string{{"scale", fmt.Sprint(scale)}, {"connect.decimal.precision", fmt.Sprint(precision)}}
		c.fromText = func(s string) (any, bool) { return parseDecimal(s, int(scale)) }
	case "zoned_timestamp":
		digits, err := strconv.Atoi(arguments)
		if err != nil || digits < 0 || digits > 9 {
			return errors.New("zoned_timestamp needs the number of fractional digits, as in zoned_timestamp(6)")
		}
		layout := strings.TrimSuffix("2006-01-02T15:04:05."+strings.Repeat("0", digits), ".") + "Z"
		c.fromText = func(s string) (any, bool) {
			if _, infinite := infinities[s]; infinite {
				return s, true
			}
			t, ok := parseTime(s)
			return t.Format(layout), ok
		}
	default:
		if arguments != "" {
			return fmt.Errorf("%s takes no arguments", c.typeName)
		}
	}
	return nil
}

// Null returns the data of a NULL. Connect puts the column's default in its place.
func (c *Column) Null() Data { return Data{c.Schema, c.Schema.Default} }

// Read converts the text of a value. Bytes are in hexadecimal, and times in ISO 8601.
func (c *Column) Read(text string) (Data, error) {
	if c.fromBytes == nil {
		if value, ok := c.fromText(text); ok {
			return Data{c.Schema, value}, nil
		}
	} else if raw, err := hex.DecodeString(text); err == nil {
		return c.ReadPayload(raw)
	}
	return Data{}, fmt.Errorf("not a value of the type %s", c.typeName)
}

// ReadPayload is like [Column.Read], but takes bytes as they are, and nil as NULL.
func (c *Column) ReadPayload(raw []byte) (Data, error) {
	switch {
	case raw == nil:
		return c.Null(), nil
	case c.fromBytes != nil:
		return Data{c.Schema, c.fromBytes(raw)}, nil
	}
	return c.Read(string(raw))
}

// Binary reports whether the table's column holds bytes.
func (c *Column) Binary() bool { return c.fromBytes != nil }

// PerMillisecond returns how many units of the column make a millisecond, or 0 if the event
// router cannot take a record's timestamp from it.
func (c *Column) PerMillisecond() int64 {
	switch c.logical {
	case timestampMillis:
		return 1
	case timestampMicros:
		return 1000
	}
	return 0
}

func asText(s string) (any, bool) { return s, utf8.ValidString(s) }

// asInteger wraps an unsigned 64-bit value around, as Debezium does.
func asInteger(s string) (any, bool) {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return n, true
	}
	n, err := strconv.ParseUint(s, 10, 64)
	return int64(n), err == nil
}

// infinities are the numbers of PostgreSQL's JDBC driver for infinite timestamps.
var infinities = map[string]int64{"infinity": 9223372036825200000, "-infinity": -9223372036832400000}

func sinceEpoch(count func(time.Time) int64) func(string) (any, bool) {
	return func(s string) (any, bool) {
		if n, infinite := infinities[s]; infinite {
			return n, true
		}
		t, ok := parseTime(s)
		return count(t), ok
	}
}

func asDays(s string) (any, bool) {
	t, ok := parseTime(s)
	return t.UnixMilli() / millisPerDay, ok
}

func asTimeOfDay(s string) (any, bool) {
	d, err := time.ParseDuration(strings.Replace(strings.Replace(s, ":", "h", 1), ":", "m", 1) + "s")
	return d.Microseconds(), err == nil
}

// parseTime takes a time without a zone as UTC.
func parseTime(s string) (time.Time, bool) {
	s = strings.Replace(s, " ", "T", 1)
	for _, layout := range [...]string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04:05Z07", time.DateOnly} {
		if t, err := time.Parse(layout, s); err == nil {
			return t.UTC(), true
		}
	}
	return time.Time{}, false
}
