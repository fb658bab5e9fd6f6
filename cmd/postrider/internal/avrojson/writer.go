package avrojson

import "encoding/json"

// ParseWriter is [Parse] for a schema that only decodes. It ignores the defaults, which decoding
// does not use. Older Avro libraries did not check them, so a registry can hold invalid ones.
func ParseWriter(text string, references ...string) (*Schema, error) {
	stripped := make([]string, len(references))
	for i, reference := range references {
		stripped[i] = withoutDefaults(reference)
	}
	return Parse(withoutDefaults(text), stripped...)
}

func withoutDefaults(text string) string {
	var schema any
	if json.Unmarshal([]byte(text), &schema) != nil {
		return text // Parse reports it
	}
	deleteDefaults(schema)
	stripped, _ := json.Marshal(schema) // parsed JSON cannot fail
	return string(stripped)
}

func deleteDefaults(schema any) {
	switch v := schema.(type) {
	case []any:
		for _, item := range v {
			deleteDefaults(item)
		}
	case map[string]any:
		delete(v, "default")
		for _, member := range v {
			deleteDefaults(member)
		}
	}
}
