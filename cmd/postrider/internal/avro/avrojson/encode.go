package avrojson

import (
	"bytes"
	"cmp"
	"encoding/binary"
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
	// Later are later versions of the schema. IgnoreUnknown drops no member that has the name of one
	// of their fields, so that a payload cannot fit by losing a value that they refuse. If Record
	// selects a branch in one of them, no other record takes the payload.
	Later []*Schema
	// Record selects a branch, by its full or short name, if the whole schema is a union that has it.
	Record string
	// Source is the schema whose [Schema.Decode] has made the payload, if any. Bytes then fit only
	// bytes, and a string is never read as base64. It must have no map, and no union but of null and one type.
	Source *Schema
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
	if o.Source != nil {
		value = markBytes(o.Source.root, value)
	}
	root, err := s.rootFor(o)
	if err != nil {
		return nil, err
	}
	e := encoder{Options: o, steps: stepsPerByte * len(payload)}
	native, err := e.convert(root, value)
	if err != nil && e.sawQuoted { // only now, because a union may have a record that takes the string
		e.unquote = true
		native, err = e.convert(root, value)
	}
	if e.exhausted {
		return nil, errors.New("the payload is nested too deeply")
	}
	if err != nil {
		return nil, err
	}
	start := len(dst)
	if dst, err = s.codec.AppendEncode(dst, native); err != nil { // its text may quote a value
		return nil, errors.New("the payload exceeds a limit of the Avro encoder")
	}
	if s.isBare() {
		_, size := binary.Varint(dst[start:])
		dst = slices.Delete(dst, start, start+size)
	}
	return dst, nil
}

// rootFor returns the type that takes the whole payload.
func (s *Schema) rootFor(o Options) (*node, error) {
	for _, later := range o.Later {
		selected := later.root.narrow(o.Record)
		if selected == later.root {
			continue
		}
		names := []string{o.Record}
		for _, b := range selected.branches {
			names = append(append(names, b.name), b.aliases...)
		}
		own := s.root
		if own.kind != "union" {
			own = &node{kind: "union", branches: []*node{s.root}}
		}
		for _, name := range names {
			switch narrowed := own.narrow(name); {
			case narrowed == own:
			case own == s.root:
				return narrowed, nil
			default:
				return s.root, nil
			}
		}
		return nil, fmt.Errorf("the schema has no record %s", selected.branches[0].name)
	}
	return s.root.narrow(o.Record), nil
}

// narrow reduces a union to its records of a name, or else of that alias, if it has any.
func (n *node) narrow(record string) *node {
	matches := func(name string) bool { return strings.HasSuffix("."+name, "."+record) }
	var named, renamed []*node
	for _, b := range n.branches {
		if b.kind == "record" && matches(b.name) {
			named = append(named, b)
		} else if b.kind == "record" && slices.ContainsFunc(b.aliases, matches) {
			renamed = append(renamed, b)
		}
	}
	if named == nil {
		named = renamed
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
	// unquote lets an int or a long take its digits in a string. sawQuoted says that this could help.
	unquote, sawQuoted bool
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
	case base64Bytes:
		if n.holdsBytes() {
			return fromString(n, string(v))
		}
	case string:
		if e.Source != nil && n.holdsBytes() {
			break
		}
		if n.isQuotedInteger(v) {
			if e.sawQuoted = true; e.unquote {
				return integer(n, json.Number(v))
			}
		}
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
	out, used := make(map[string]any, len(n.fields)), make([]string, 0, 16)
	for _, f := range n.fields {
		switch name, present := f.memberOf(members); {
		case present:
			used = append(used, name)
			out[f.name], err = e.convert(f.node, members[name])
		case f.hasDefault: // the library writes it
		case f.node.isNullable():
			out[f.name] = nil
		default:
			err = errors.New("missing, and the schema has no default")
		}
		if err != nil {
			return nil, within("."+f.name, err)
		}
	}
	if len(used) == len(members) || e.IgnoreUnknown && e.Later == nil {
		return out, nil
	}
	if path := e.unknownMember(members, used); path != "" {
		return nil, within(path, errors.New("not in the schema"))
	}
	return out, nil
}

// plainName matches a member's name that is unlikely to be data.
var plainName = regexp.MustCompile(`^[A-Za-z_$@][\w-]{0,63}$`)

// unknownMember returns the path of a member that no field has used and that may not be dropped, or "".
func (e *encoder) unknownMember(members map[string]any, used []string) (path string) {
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if slices.Contains(used, name) || e.IgnoreUnknown && !slices.ContainsFunc(e.Later, func(s *Schema) bool { return s.members[name] }) {
			continue
		}
		if plainName.MatchString(name) {
			return "." + name
		}
		path = "[*]"
	}
	return path
}

// union gives a value to the first branch that it fits. An object tries the closest record
// first. Two equally close records that both fit are an error, because a guess could turn one
// event into another.
func (e *encoder) union(n *node, value any) (any, error) {
	if value == nil && n.isNullable() {
		return value, nil
	}
	if _, isString := value.(string); isString && e.unquote { // a branch that takes strings comes first
		e.unquote = false
		native, err := e.union(n, value)
		if e.unquote = true; err == nil {
			return native, nil
		}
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
		if _, ok := f.memberOf(members); ok {
			count++
		}
	}
	return count
}
