package avrojson

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// Options say how a payload is matched to a schema.
type Options struct {
	// IgnoreUnknown drops the members for which a record has no field. By default they are an error.
	IgnoreUnknown bool
	// Record selects a branch, by its full or short name, if the whole schema is a union that has it.
	Record string
}

const (
	// maxDepth is the deepest nesting of types in a value.
	maxDepth = 500
	// stepsPerByte bounds the search through nested unions, which could take exponential time.
	stepsPerByte = 200
)

// Encode appends the Avro encoding of a JSON payload to dst.
func (s *Schema) Encode(dst, payload []byte, o Options) ([]byte, error) {
	var value any
	in := json.NewDecoder(bytes.NewReader(payload))
	in.UseNumber()
	if !utf8.Valid(payload) || in.Decode(&value) != nil || len(bytes.TrimSpace(payload[in.InputOffset():])) > 0 {
		return nil, ErrNotJSON
	}
	e := encoder{Options: o, steps: stepsPerByte * len(payload)}
	native, err := e.convert(s.root.narrow(o.Record), value)
	if e.exhausted {
		return nil, errors.New("the payload is nested too deeply")
	}
	if err != nil {
		return nil, err
	}
	if dst, err = s.codec.AppendEncode(dst, native); err != nil { // its text may quote a value
		return nil, errors.New("the payload exceeds a limit of the Avro encoder")
	}
	return dst, nil
}

// narrow reduces a union to its records of a name, if it has any.
func (n *node) narrow(record string) *node {
	var named []*node
	for _, b := range n.branches {
		if b.kind == "record" && strings.HasSuffix("."+b.name, "."+record) {
			named = append(named, b)
		}
	}
	if named == nil {
		return n
	}
	return &node{kind: "union", branches: named}
}

// encoder converts the values of one payload to those that the library takes.
type encoder struct {
	Options
	depth, steps int
	exhausted    bool
}

func (e *encoder) convert(n *node, value any) (any, error) {
	e.depth, e.steps = e.depth+1, e.steps-1
	defer func() { e.depth-- }()
	if e.exhausted = e.exhausted || e.depth > maxDepth || e.steps < 0; e.exhausted {
		return nil, errors.ErrUnsupported
	}
	if n.kind == "union" {
		return e.union(n, value)
	}
	switch v := value.(type) {
	case nil:
		if n.kind == "null" {
			return v, nil
		}
	case bool:
		if n.kind == "boolean" {
			return v, nil
		}
	case json.Number:
		return fromNumber(n, v)
	case string:
		return fromString(n, v)
	case []any:
		if n.kind == "array" {
			return e.array(n, v)
		}
	case map[string]any:
		if n.kind == "record" {
			return e.record(n, v)
		}
		if n.kind == "map" {
			return e.entries(n, v)
		}
	}
	return nil, &kindError{n, value}
}

func (e *encoder) array(n *node, items []any) (_ any, err error) {
	out := make([]any, len(items))
	for i, item := range items {
		if out[i], err = e.convert(n.element, item); err != nil {
			return nil, within(fmt.Sprintf("[%d]", i), err)
		}
	}
	return out, nil
}

func (e *encoder) entries(n *node, members map[string]any) (_ any, err error) {
	out := make(map[string]any, len(members))
	for key, value := range members {
		if out[key], err = e.convert(n.element, value); err != nil {
			return nil, within("[*]", err)
		}
	}
	return out, nil
}

func (e *encoder) record(n *node, members map[string]any) (_ any, err error) {
	out, known := make(map[string]any, len(n.fields)), 0
	for _, f := range n.fields {
		switch value, present := members[f.name]; {
		case present:
			known++
			out[f.name], err = e.convert(f.node, value)
		case f.hasDefault: // the library writes it
		case f.node.branch("null") != nil:
			out[f.name] = nil
		default:
			err = errors.New("missing, and the schema has no default")
		}
		if err != nil {
			return nil, within("."+f.name, err)
		}
	}
	if known < len(members) && !e.IgnoreUnknown {
		return nil, within(unknownMember(n, members), errors.New("not in the schema"))
	}
	return out, nil
}

// plainName matches a member's name that is unlikely to be data.
var plainName = regexp.MustCompile(`^[A-Za-z_$@][\w-]{0,63}$`)

// unknownMember returns the path of a member for which a record has no field.
func unknownMember(n *node, members map[string]any) string {
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if plainName.MatchString(name) && !slices.ContainsFunc(n.fields, func(f field) bool { return f.name == name }) {
			return "." + name
		}
	}
	return "[*]"
}

// union gives a value to the first branch that it fits. An object tries the closest record
// first. Two equally close records that both fit are an error, because a guess could turn one
// event into another.
func (e *encoder) union(n *node, value any) (any, error) {
	if value == nil && n.branch("null") != nil {
		return value, nil
	}
	branches := n.branches
	members, isObject := value.(map[string]any)
	if isObject {
		branches = slices.Clone(branches)
		slices.SortStableFunc(branches, func(a, b *node) int { return a.distance(members) - b.distance(members) })
		if b := wrappedRecord(n, members); b != nil {
			branches, value = []*node{b}, members[b.name]
		}
	}
	var chosen *node
	var result any
	var problem error
	var kept int // the most members that a tried record has fields for
	for _, b := range branches {
		if chosen != nil && (b.kind != "record" || !isObject || b.distance(members) > chosen.distance(members)) {
			break
		}
		if b.kind == "record" {
			shared := b.shared(members)
			if shared < kept {
				continue // it could fit only by dropping a field of a closer record
			}
			kept = shared
		}
		native, err := e.convert(b, value)
		switch _, otherKind := errors.AsType[*kindError](err); {
		case otherKind:
		case err != nil:
			problem = cmp.Or(problem, err)
		case chosen != nil:
			return nil, fmt.Errorf("fits both %s and %s (choose one by writing {%q: {...}})", chosen, b, chosen.name)
		default:
			chosen, result = b, native
		}
	}
	if chosen == nil {
		return nil, cmp.Or[error](problem, &kindError{n, value})
	}
	return map[string]any{chosen.name: result}, nil
}

// wrappedRecord returns the record that an object's only member names, unless that name is also a field's.
func wrappedRecord(union *node, members map[string]any) (named *node) {
	if len(members) != 1 {
		return nil
	}
	for _, b := range union.branches {
		if b.shared(members) > 0 {
			return nil
		}
		if _, ok := members[b.name].(map[string]any); ok && b.kind == "record" {
			named = b
		}
	}
	return named
}

// distance orders branches by the members that they would drop, and then by the fields that the
// object lacks. A map drops nothing, and follows the records that drop nothing.
func (n *node) distance(members map[string]any) int {
	const dropped = 1 << 16
	if n.kind != "record" {
		return dropped - 1
	}
	shared := n.shared(members)
	return (len(members)-shared)*dropped + len(n.fields) - shared
}

// shared counts the fields for which an object has a member.
func (n *node) shared(members map[string]any) (count int) {
	for _, f := range n.fields {
		if _, ok := members[f.name]; ok {
			count++
		}
	}
	return count
}
