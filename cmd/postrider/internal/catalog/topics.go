package catalog

import (
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/operate"
)

const placeholder = "{id}"

var (
	// A segment is a level of a topic or a type, and a word is a part of a segment.
	segment = regexp.MustCompile(`[^./:]+`)
	word    = regexp.MustCompile(`[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}|[^./:_-]+`)
	// numbered matches 7 and user42, but not v12 or s3.
	numbered = regexp.MustCompile(`^\d+$|^[^vV].*\d\d$`)
	domain   = regexp.MustCompile(`^[\w-]+\.\pL`)
	// addressEscaper escapes the characters that have a meaning in an address of AsyncAPI.
	addressEscaper = strings.NewReplacer(placeholder, placeholder, "%", "%25", "{", "%7B", "}", "%7D", "?", "%3F", "#", "%23")
)

// kindOf folds the ids that one event shows by itself. A small number in a type is no id, because
// it is usually a version.
func kindOf(e operate.Event) Kind {
	k := Kind{Version: e.SchemaVersion}
	k.Topic = foldIDs(e.Topic, e.Key, func(w string) bool { return isID(w) || numbered.MatchString(w) })
	if e.Type != e.Topic {
		k.Type = foldIDs(e.Type, e.Key, isID)
	}
	return k
}

// foldIDs puts the placeholder for the key, for mail addresses and for the words that are ids.
func foldIDs(name, key string, isID func(word string) bool) string {
	name = foldKey(name, key)
	if before, after, _ := strings.Cut(name, "@"); domain.MatchString(after) {
		// The dots of an address cannot be told from those between segments.
		name = before[:strings.IndexAny(before, "./:")+1] + placeholder
	}
	for _, token := range suffix.FindAllString(name, -1) {
		if isRandom(token) {
			name = strings.Replace(name, token, "_"+placeholder, 1)
		}
	}
	if hasDigit(name) {
		name = word.ReplaceAllStringFunc(name, func(w string) string {
			if isID(w) {
				return placeholder
			}
			return w
		})
	}
	return addressEscaper.Replace(name)
}

// foldKey replaces the key where it is a part of name between separators.
func foldKey(name, key string) string {
	if key == "" || key == name || !strings.Contains(name, key) {
		return name
	}
	padded := "." + name + "."
	for at := 1; at+len(key) < len(padded); at++ {
		end := at + len(key)
		delimited := isSeparator(padded[at-1]) && isSeparator(padded[end])
		if delimited && padded[at:end] == key {
			padded = padded[:at] + placeholder + padded[end:]
		}
	}
	return padded[1 : len(padded)-1]
}

func isSeparator(c byte) bool { return strings.IndexByte("./:_-", c) >= 0 }

// wider returns the kinds whose topics have the placeholder for one more segment or word.
func (k Kind) wider() (kinds []Kind) {
	for _, span := range append(word.FindAllStringIndex(k.Topic, -1), segment.FindAllStringIndex(k.Topic, -1)...) {
		wide := k
		wide.Topic = k.Topic[:span[0]] + placeholder + k.Topic[span[1]:]
		if wide != k && !slices.Contains(kinds, wide) {
			kinds = append(kinds, wide)
		}
	}
	return kinds
}

// Topics differ in an id if so many of them differ in one place, and agree in their type and fields.
// Events without a type need more, because their topics name what happened.
const (
	manyTopics        = 5
	manyUntypedTopics = 20
)

// family is the topics that differ in one place, and have the same required fields at the top level.
type family struct {
	Kind
	fields string
}

// differsInID reports whether enough topics agree. If most of them always have a field that no other
// has, they share only an envelope.
func (f family) differsInID(samples []*sample) bool {
	enough := manyTopics
	if f.Type == "" {
		enough = manyUntypedTopics
	}
	if len(samples) < enough {
		return false
	}
	users := map[path]int{}
	for _, s := range samples {
		s.payload.eachSureField("", func(at path, _ bool) { users[at]++ })
	}
	distinct := map[*sample]bool{}
	for _, s := range samples {
		s.payload.eachSureField("", func(at path, always bool) {
			if always && users[at] == 1 {
				distinct[s] = true
			}
		})
	}
	return 2*len(distinct) <= len(samples)
}

// eachSureField visits the fields of the objects that have values of several types. Any other object
// may be a map whose names are constant within one topic, such as a tenant's users.
func (s *shape) eachSureField(at path, visit func(at path, always bool)) {
	if s.items != nil {
		s.items.eachSureField(at+"[]", visit)
	}
	if at != "" && censusOf(s).uniform {
		if values := s.without(nil); values != nil {
			values.eachSureField(at.member("*"), visit)
		}
		return
	}
	fields, _ := fieldNames(s, at == "")
	for _, name := range fields {
		visit(at.member(name), s.members[name].values == s.objects)
		s.members[name].eachSureField(at.member(name), visit)
	}
}

// folded merges the kinds whose topics differ in an id that looks like a word, such as a tenant's
// name. The topics of an earlier description take precedence. unsure has the kinds that have
// similar topics, but too few to tell.
func (c *Catalog) folded(earlier Description) (samples map[Kind]*sample, unsure map[Kind]bool) {
	families, members := map[Kind][]family{}, map[family][]*sample{}
	for k, s := range c.samples {
		fields, _ := fieldNames(&s.payload, true)
		fields = slices.DeleteFunc(fields, func(name string) bool { return s.payload.members[name].values < s.payload.objects })
		for _, wide := range k.wider() {
			f := family{wide, strings.Join(fields, " ")}
			families[k] = append(families[k], f)
			members[f] = append(members[f], s)
		}
	}
	patterns := map[Kind]bool{}
	for f, samples := range members {
		if f.differsInID(samples) {
			patterns[f.Kind] = true
		}
	}
	known := earlier.versions()
	samples, unsure = map[Kind]*sample{}, map[Kind]bool{}
	for _, k := range sortedKinds(c.samples) {
		name, choices := k, append([]Kind{k}, k.wider()...)
		described := func(choice Kind) bool {
			// Without a type, a word in the place of an id may name another event, as in orders.refunds.
			sameEvent := choice == k || k.Type != "" || patterns[choice]
			return sameEvent && known[choice.unversioned()] != nil
		}
		if i := slices.IndexFunc(choices, described); i >= 0 {
			name = choices[i]
		} else if i := slices.IndexFunc(choices, func(k Kind) bool { return patterns[k] }); i >= 0 {
			name = choices[i]
		} else {
			unsure[k] = slices.ContainsFunc(families[k], func(f family) bool { return len(members[f]) > 1 })
		}
		if samples[name] == nil {
			samples[name] = newSample()
		}
		samples[name].absorb(c.samples[k])
	}
	return samples, unsure
}

func (k Kind) unversioned() Kind { return Kind{Topic: k.Topic, Type: k.Type} }

func (s *sample) absorb(other *sample) {
	for form, events := range other.forms {
		s.forms[form] += events
	}
	s.payload = *merge(&s.payload, &other.payload)
}
