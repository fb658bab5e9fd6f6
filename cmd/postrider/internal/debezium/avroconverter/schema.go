package avroconverter

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connect"
)

// connectSchema is a schema of Kafka Connect, as JsonConverter writes it.
type connectSchema struct {
	Type       connect.Type
	Optional   bool
	Name       string
	Field      string // its name in a struct
	Fields     []*connectSchema
	Items      *connectSchema
	Version    json.RawMessage
	Parameters json.RawMessage
	Default    json.RawMessage
}

// nullBranch is the place of null in the union of an optional type. Avro wants the type of a default first.
func (s *connectSchema) nullBranch() int {
	if s.Default != nil {
		return 1
	}
	return 0
}

// avroType is a type other than a union. Its members are in Confluent's order, because a registry
// takes the same properties in another order for another schema.
type avroType struct {
	Type        string          `json:"type"`
	Name        string          `json:"name,omitempty"`
	Namespace   *string         `json:"namespace,omitempty"`
	Fields      []avroField     `json:"fields,omitzero"`
	Items       any             `json:"items,omitempty"`
	Scale       *int            `json:"scale,omitempty"`
	Precision   int             `json:"precision,omitempty"`
	Version     json.RawMessage `json:"connect.version,omitempty"`
	Parameters  json.RawMessage `json:"connect.parameters,omitempty"`
	Default     json.RawMessage `json:"connect.default,omitempty"`
	ConnectName string          `json:"connect.name,omitempty"`
	ConnectType connect.Type    `json:"connect.type,omitempty"`
	LogicalType string          `json:"logicalType,omitempty"`
}

type avroField struct {
	Name    string          `json:"name"`
	Type    any             `json:"type"`
	Default json.RawMessage `json:"default,omitempty"`
}

var (
	avroTypes = map[connect.Type]string{
		connect.Int8: "int", connect.Int16: "int", connect.Int32: "int", connect.Int64: "long", connect.Struct: "record",
	}
	logicalTypes = map[string]string{
		"org.apache.kafka.connect.data.Date":      "date",
		"org.apache.kafka.connect.data.Timestamp": "timestamp-millis",
		"org.apache.kafka.connect.data.Decimal":   "decimal",
	}
)

// translator makes the Avro schema of one Connect schema.
type translator struct {
	metadata, scrub bool
	unnamed         int // counts the structs without a name
	err             error
}

func (t translator) translate(s *connectSchema) (string, error) {
	text, err := json.Marshal(t.typeOf(s, ""))
	return string(text), cmp.Or(t.err, err)
}

// typeOf returns the JSON value of a type inside a namespace.
func (t *translator) typeOf(s *connectSchema, namespace string) any {
	a := avroType{Type: cmp.Or(avroTypes[s.Type], string(s.Type)), LogicalType: logicalTypes[s.Name]}
	switch {
	case s.Type == connect.Struct:
		a.LogicalType = ""
		t.describeRecord(&a, s, namespace)
	case s.Type == connect.Array:
		a.Items = t.typeOf(s.Items, namespace)
	case a.LogicalType == "decimal":
		var parameters map[string]string
		t.err = cmp.Or(t.err, json.Unmarshal(s.Parameters, &parameters))
		scale, _ := strconv.Atoi(parameters["scale"]) // package connect has checked both
		a.Scale = &scale
		a.Precision, _ = strconv.Atoi(parameters["connect.decimal.precision"])
	}
	if t.metadata {
		a.Version, a.Parameters, a.Default, a.ConnectName = s.Version, s.Parameters, defaultOf(s), s.Name
		if s.Type == connect.Int8 || s.Type == connect.Int16 {
			a.ConnectType = s.Type
		}
	}
	var result any = a
	if a.Name == "" && a.Items == nil && a.Default == nil && a.ConnectName == "" && a.ConnectType == "" && a.LogicalType == "" {
		result = a.Type
	}
	switch {
	case !s.Optional:
		return result
	case s.nullBranch() == 0:
		return []any{"null", result}
	}
	return []any{result, "null"}
}

func (t *translator) describeRecord(a *avroType, s *connectSchema, outer string) {
	fullName := s.Name
	if fullName == "" {
		fullName = "io.confluent.connect.avro.ConnectDefault"
		if t.unnamed++; t.unnamed > 1 {
			fullName += strconv.Itoa(t.unnamed)
		}
	}
	parts := strings.Split(fullName, ".")
	a.Name, parts = t.name(parts[len(parts)-1]), parts[:len(parts)-1]
	if t.scrub { // Java does not check a namespace
		for i := range parts {
			parts[i] = t.name(parts[i])
		}
	}
	namespace := strings.Join(parts, ".")
	if namespace != outer {
		a.Namespace = &namespace
	}
	a.Fields = make([]avroField, len(s.Fields))
	for i, f := range s.Fields {
		a.Fields[i] = avroField{Name: t.name(f.Field), Type: t.typeOf(f, namespace), Default: defaultOf(f)}
		if f.Default == nil && f.Optional {
			a.Fields[i].Default = json.RawMessage("null")
		}
	}
}

var (
	// validName follows Java's parser, which allows all letters and digits.
	validName = regexp.MustCompile(`^[\pL_][\pL\p{Nd}_]*$`)
	nonWord   = regexp.MustCompile(`\W`)
	// plainName matches a name that is unlikely to be data.
	plainName = regexp.MustCompile(`^[A-Za-z_$@][\w -]{0,63}$`)
)

// name checks or scrubs the name of a record or a field.
func (t *translator) name(name string) string {
	if t.scrub && name != "" { // Java's URL encoding differs from Go's in two characters
		name = strings.NewReplacer("%2A", "*", "~", "%7E").Replace(url.QueryEscape(name))
		if name = nonWord.ReplaceAllString(name, "_"); !validName.MatchString(name) {
			name = "x" + name
		}
	}
	switch {
	case t.err != nil, validName.MatchString(name):
	case plainName.MatchString(name):
		t.err = fmt.Errorf("%q is not a valid name in Avro", name)
	default:
		t.err = errors.New("the name of a member is not valid in Avro")
	}
	return name
}

// defaultOf returns the default in Avro's JSON, which has one character for each byte.
func defaultOf(s *connectSchema) json.RawMessage {
	if s.Type != connect.Bytes || s.Default == nil {
		return s.Default
	}
	raw, _ := base64.StdEncoding.AppendDecode(nil, bytes.Trim(s.Default, `"`)) // package connect has encoded it
	characters := make([]rune, len(raw))
	for i, b := range raw {
		characters[i] = rune(b)
	}
	text, _ := json.Marshal(string(characters)) // a string cannot fail
	return text
}
