package avrojson

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// cleaner removes from a schema what Java's parser, and so a registry, passes over, but the
// library refuses. None of it changes the bytes of a value.
type cleaner struct {
	// decodeOnly also removes the defaults and the aliases.
	decodeOnly bool
}

func (c cleaner) clean(text string) string {
	var schema any
	in := json.NewDecoder(strings.NewReader(text))
	in.UseNumber() // a default can be a long
	if !json.Valid([]byte(text)) || in.Decode(&schema) != nil {
		return text // the library reports it
	}
	c.walk(schema)
	cleaned, _ := json.Marshal(schema) // parsed JSON cannot fail
	return string(cleaned)
}

// walk visits types and fields, and does not enter their defaults.
func (c cleaner) walk(schema any) {
	switch v := schema.(type) {
	case []any:
		for _, item := range v {
			c.walk(item)
		}
	case map[string]any:
		maps.DeleteFunc(v, c.isIgnored)
		if v["logicalType"] == "decimal" && !isValidDecimal(v) { // by the specification, the underlying type applies
			delete(v, "logicalType")
			delete(v, "precision")
			delete(v, "scale")
		}
		if fields, ok := v["fields"].([]any); ok {
			dropAmbiguousAliases(fields)
		}
		for _, inner := range [...]string{"type", "fields", "items", "values"} {
			c.walk(v[inner])
		}
	}
}

func (c cleaner) isIgnored(attribute string, value any) bool {
	switch attribute {
	case "order", "doc":
		return true
	case "default":
		return c.decodeOnly
	case "namespace", "logicalType":
		_, isText := value.(string)
		return !isText
	case "aliases":
		_, isList := value.([]any)
		return !isList || c.decodeOnly
	}
	return false
}

// dropAmbiguousAliases removes each alias that is a field's name, or an alias of several fields.
func dropAmbiguousAliases(fields []any) {
	const nobody = -1
	owners := map[string]int{}
	for i, item := range fields {
		f, _ := item.(map[string]any)
		owners[fmt.Sprint(f["name"])] = nobody
		aliases, _ := f["aliases"].([]any)
		for _, alias := range aliases {
			name := fmt.Sprint(alias)
			if owner, taken := owners[name]; taken && owner != i {
				owners[name] = nobody
			} else {
				owners[name] = i
			}
		}
	}
	for i, item := range fields {
		f, _ := item.(map[string]any)
		if aliases, ok := f["aliases"].([]any); ok {
			f["aliases"] = slices.DeleteFunc(aliases, func(alias any) bool {
				name := fmt.Sprint(alias)
				owner := owners[name]
				if owner == i {
					owners[name] = nobody // a repetition goes too
				}
				return owner != i
			})
		}
	}
}

func isValidDecimal(t map[string]any) bool {
	precision, scale := wholeNumber(t["precision"]), int64(0)
	if t["scale"] != nil {
		scale = wholeNumber(t["scale"])
	}
	if t["type"] == "fixed" && float64(precision) > float64(8*wholeNumber(t["size"])-1)*math.Log10(2) {
		return false
	}
	return precision > 0 && scale >= 0 && scale <= precision
}

// wholeNumber returns -1 for any other JSON value.
func wholeNumber(value any) int64 {
	number, _ := value.(json.Number)
	if n, err := number.Int64(); err == nil {
		return n
	}
	return -1
}
