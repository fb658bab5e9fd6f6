package relay

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/postrider/postrider/wire"
)

// MultiSchema is implemented by a [Store] that stands for the outboxes of many
// schemas, one for each tenant.
//
// Each topic that it returns or is given begins with the [SchemaPrefix] of its
// schema, and its row ids are unique over all of them. So all that goes by topic or
// key (order, closed keys, pauses, counts) keeps the schemas apart without knowing of
// them. Routes and brokers see the topic as it was written.
//
// What [Store] says of one snapshot holds for each schema by itself. A schema that
// fails does not fail the call: it is left out, and named by Troubles. Settle keeps
// the outcomes that such a schema does not take, and no row of it is returned before
// they are written.
type MultiSchema interface {
	// Troubles returns at most one trouble of each schema, sorted by schema. It does
	// not ask the database.
	Troubles() []SchemaTrouble
}

// SchemaTrouble is what is wrong with one schema of a [MultiSchema].
type SchemaTrouble struct {
	Schema  string `json:"schema"`
	Problem string `json:"problem"`
	Hint    string `json:"hint,omitempty"`
	// Served says that its events leave all the same.
	Served bool `json:"served"`
}

// EverySchema stands before the name of a topic that is paused in all schemas.
const EverySchema = "*/"

// SchemaPrefix is what stands before the topics of a schema: its name,
// percent-encoded, and a slash.
func SchemaPrefix(schema string) string { return url.PathEscape(schema) + "/" }

// SplitTopic takes the [SchemaPrefix] off a topic.
func SplitTopic(name string) (schema, topic string) {
	escaped, topic, _ := strings.Cut(name, "/")
	schema, _ = url.PathUnescape(escaped) // "" for what SchemaPrefix has not made
	return schema, topic
}

// withSchema returns headers that name the schema. A writer's own word on it goes, in
// any spelling, or one tenant could pass for another.
func withSchema(headers map[string]string, schema string) map[string]string {
	out := make(map[string]string, len(headers)+1)
	for name, value := range headers {
		if !strings.EqualFold(name, wire.HeaderSchema) {
			out[name] = value
		}
	}
	out[wire.HeaderSchema] = schema
	return out
}

// checkSchemas refuses a route that speaks of schemas where there are none.
func (r *route) checkSchemas(databases []Database) error {
	some := false
	for _, d := range databases {
		if r.Database != "" && r.Database != d.Name {
			continue
		}
		_, many := d.Store.(MultiSchema)
		if !many && r.Schema == "" && r.address.NamesSchema() {
			return fmt.Errorf(`destination: {schema}: database %q has no pattern of schemas (write the name itself, or limit the route with schema: "*")`, d.Name)
		}
		some = some || many
	}
	if r.Schema != "" && !some {
		return errors.New("schema: no database of the route has a pattern of schemas (limit it with database)")
	}
	return nil
}

// unservedSchemas lists the schemas of a store whose events cannot be sent.
func unservedSchemas(store Store) (left []Leftover) {
	if schemas, ok := store.(MultiSchema); ok {
		for _, t := range schemas.Troubles() {
			if !t.Served {
				left = append(left, Leftover{What: "schema " + t.Schema, Why: t.Problem})
			}
		}
	}
	return left
}
