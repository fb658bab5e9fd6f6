// Package property writes the fields of a broker's message as the texts of consumer.Delivery.Properties.
package property

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"time"
)

// Map holds properties by name. The zero value is empty and ready to use.
type Map map[string]string

// Set adds a value, also a zero. If the name is taken, it gets the next free suffix of ".2", ".3" and so on.
func (m *Map) Set(name string, value any) {
	if *m == nil {
		*m = Map{}
	}
	free := name
	for n := 2; ; n++ {
		if _, taken := (*m)[free]; !taken {
			break
		}
		free = name + "." + strconv.Itoa(n)
	}
	(*m)[free] = Text(value)
}

// SetField adds a field of a protocol, unless it has the zero value, which stands for its absence.
func (m *Map) SetField(name string, value any) {
	if v := reflect.ValueOf(value); v.IsValid() && !v.IsZero() {
		m.Set(name, reflect.Indirect(v).Interface())
	}
}

// SetRepeated adds all values of a header that a message has more than once, as NAME.1, NAME.2 and so on.
func (m *Map) SetRepeated(name string, values []string) {
	if len(values) < 2 {
		return
	}
	for i, value := range values {
		m.Set(name+"."+strconv.Itoa(i+1), value)
	}
}

// Text writes bytes in base64, a time in RFC 3339, a list or a table in JSON, and nil as "".
func Text(value any) string {
	switch v := plain(value).(type) {
	case nil:
		return ""
	case string:
		return v
	case []any, map[string]any:
		text, _ := json.Marshal(v) // plain leaves only values that JSON has
		return string(text)
	default:
		return fmt.Sprint(v)
	}
}

// plain converts a value to the types of JSON.
func plain(value any) any {
	switch v := value.(type) {
	case nil, string, bool:
		return v
	case []byte:
		return base64.StdEncoding.EncodeToString(v)
	case time.Time:
		return v.UTC().Format(time.RFC3339Nano)
	}
	switch v := reflect.ValueOf(value); {
	case v.Kind() == reflect.Map:
		table := make(map[string]any, v.Len())
		for entry := v.MapRange(); entry.Next(); {
			table[Text(entry.Key().Interface())] = plain(entry.Value().Interface())
		}
		return table
	case v.Kind() == reflect.Slice:
		list := make([]any, v.Len())
		for i := range list {
			list[i] = plain(v.Index(i).Interface())
		}
		return list
	case v.CanInt(), v.CanUint(), v.CanFloat():
		if text := fmt.Sprint(value); json.Valid([]byte(text)) { // not NaN or an infinity
			return json.Number(text)
		}
	}
	return fmt.Sprint(value)
}
