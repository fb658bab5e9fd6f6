package catalog

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// The bounds of shapes.
const (
	maxDepth        = 16
	maxMembers      = 256
	maxFieldsOfKind = 5000
	maxFields       = 50_000
)

// jsonTypes names the bits of a typeSet.
var jsonTypes = []string{"object", "array", "string", "integer", "number", "boolean", "null"}

type typeSet uint8

const (
	typeObject typeSet = 1 << iota
	typeArray
	typeString
	typeInteger // only a strict catalog tells it from other numbers
	typeNumber
	typeBoolean
	typeNull
)

func (t typeSet) names() (names []string) {
	for i, name := range jsonTypes {
		if t&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

func (t typeSet) String() string { return strings.Join(t.names(), " or ") }

func typesNamed(names []string) (t typeSet) {
	for i, name := range jsonTypes {
		if slices.Contains(names, name) {
			t |= 1 << i
		}
	}
	return t
}

// shape summarizes the values that were found at one place in the payloads.
type shape struct {
	types typeSet
	// values counts them, and objects counts those that were objects.
	values, objects int
	members         map[string]*shape
	// rest has the members whose names are ids, and those for which there was no room.
	rest *shape
	// items has the elements of the arrays.
	items *shape

	// cut says that the contents of the values were not examined.
	cut bool
	// crowded says that rest has members for which there was no room.
	crowded bool
	// mixed says that a name can be in both members and rest, after a merge.
	mixed bool
	// namedAsKey says that this member's name was the event's key or a header's value.
	namedAsKey bool
	// echoes counts the values whose name was also a string in the payload or the headers.
	echoes int
}

// walker adds one payload to a shape.
type walker struct {
	keys, texts map[string]bool
	// room is how many shapes it may add.
	room int
	// strict lifts all bounds, and takes only ids for data.
	strict bool
}

func newWalker(k Kind, key string, headers json.RawMessage, payload any, room int) *walker {
	w := &walker{keys: map[string]bool{key: true}, texts: map[string]bool{}, room: room}
	var values any
	if json.Unmarshal(headers, &values) == nil {
		collectTexts(values, w.texts)
	}
	// A header such as "aggregate: order" repeats the topic or the type, and often names a field too.
	for value := range w.texts {
		if !strings.Contains(strings.ToLower(k.Topic+" "+k.Type), strings.ToLower(value)) {
			w.keys[value] = true
		}
	}
	collectTexts(payload, w.texts)
	return w
}

func collectTexts(value any, into map[string]bool) {
	switch v := value.(type) {
	case string:
		into[v] = true
	case []any:
		for _, item := range v {
			collectTexts(item, into)
		}
	case map[string]any:
		for _, member := range v {
			collectTexts(member, into)
		}
	}
}

func (w *walker) add(s *shape, value any, depth int) {
	s.values++
	switch v := value.(type) {
	case nil:
		s.types |= typeNull
	case bool:
		s.types |= typeBoolean
	case json.Number:
		if w.strict && !strings.ContainsAny(string(v), ".eE") {
			s.types |= typeInteger
		} else {
			s.types |= typeNumber
		}
	case string:
		s.types |= typeString
	case []any:
		s.types |= typeArray
		if s.cut {
			return
		}
		for _, item := range v {
			s.items = w.orNew(s.items, depth)
			w.add(s.items, item, depth+1)
		}
	case map[string]any:
		s.types |= typeObject
		s.objects++
		if !s.cut {
			w.addMembers(s, v, depth)
		}
	}
}

// addMembers places all members before it descends, so that a wide one cannot take its siblings' room.
func (w *walker) addMembers(s *shape, object map[string]any, depth int) {
	if s.members == nil {
		s.members = map[string]*shape{}
	}
	names := slices.Sorted(maps.Keys(object))
	for _, name := range names {
		switch {
		case s.members[name] != nil:
		case w.hides(name):
			s.rest = w.orNew(s.rest, depth)
		case !w.strict && (len(s.members) >= maxMembers || w.room <= 0):
			s.rest = w.orNew(s.rest, depth)
			s.crowded = true
		default:
			s.members[name] = w.orNew(nil, depth)
		}
	}
	for _, name := range names {
		member := s.members[name]
		if member == nil {
			w.add(s.rest, object[name], depth+1)
			continue
		}
		member.namedAsKey = member.namedAsKey || w.keys[name]
		if w.texts[name] {
			member.echoes++
		}
		w.add(member, object[name], depth+1)
	}
}

func (w *walker) hides(name string) bool {
	if w.strict {
		return namesAnID(name) || name == "$ref" // see isData
	}
	return isData(name)
}

// orNew returns child, or else a new child for a shape at that depth.
func (w *walker) orNew(child *shape, depth int) *shape {
	if child != nil {
		return child
	}
	if w.strict {
		return &shape{}
	}
	w.room--
	return &shape{cut: depth+1 >= maxDepth || w.room < 0}
}

// merge returns the shape of the values of a and b, and changes neither. Either may be nil.
func merge(a, b *shape) *shape {
	if a == nil || a.values == 0 {
		return b
	}
	if b == nil || b.values == 0 {
		return a
	}
	both := &shape{
		types: a.types | b.types, values: a.values + b.values, objects: a.objects + b.objects,
		members: map[string]*shape{}, rest: merge(a.rest, b.rest), items: merge(a.items, b.items),
		cut:     a.cut || b.cut,
		crowded: a.crowded || b.crowded, mixed: a.crowded || b.crowded,
		namedAsKey: a.namedAsKey || b.namedAsKey, echoes: a.echoes + b.echoes,
	}
	maps.Copy(both.members, a.members)
	for name, member := range b.members {
		both.members[name] = merge(both.members[name], member)
	}
	return both
}
