package catalog

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A member's name is either a field, which a programmer chose, or data, such as a user's id. JSON
// does not say which. Some names are data by their spelling. The others are judged by how they
// occur in the sample, where fields repeat and the names of a map come and go.

// maxFieldLength is the most characters in a field's name, after a prefix such as "@". A pattern with
// this bound would take megabytes to compile, at the start of every command.
const maxFieldLength = 64

var (
	fieldSpelling = regexp.MustCompile(`^[@$_]{0,2}\pL[\pL\pM\pN_.:-]*$`)
	// idSpelling finds a long number, a number at the end, and the digits of a random token. It spares
	// names such as sha256, iso3166, address_line_1 and last_30_days.
	idSpelling = regexp.MustCompile(`\d{5}|[_.:-]\d{3}|[_.:-]\d\d$|\d\pL+\d+\pL+\d`)
	hexDigits  = regexp.MustCompile(`^[[:xdigit:]-]{12,}$`)
	// suffix finds what may be the random part of an id such as cus_QXgBoLkPzaRtYw.
	suffix      = regexp.MustCompile(`_[[:alnum:]]{14,}`)
	capitalized = regexp.MustCompile(`[A-Z][a-z]{4}`)
)

// isRandom tells a random suffix from words in camel case, which have more lowercase letters, and
// longer runs of them.
func isRandom(suffix string) bool {
	letters, lower := strings.TrimPrefix(suffix, "_"), 0
	for _, r := range letters {
		if unicode.IsLower(r) {
			lower++
		}
	}
	return lower > 0 && 3*lower < 2*len(letters) && !capitalized.MatchString(letters)
}

func isID(text string) bool {
	return hasDigit(text) && (idSpelling.MatchString(text) || hexDigits.MatchString(text))
}

func hasRandomSuffix(name string) bool {
	return slices.ContainsFunc(suffix.FindAllString(name, -1), isRandom)
}

// isData also takes "$ref" for data, because AsyncAPI's parser fails on a property of that name.
func isData(name string) bool {
	identifies := isID(name) || hasRandomSuffix(name)
	return !isSpeltAsField(name) || identifies || name == "$ref"
}

func isSpeltAsField(name string) bool {
	return utf8.RuneCountInString(strings.TrimLeft(name, "@$_")) <= maxFieldLength && fieldSpelling.MatchString(name)
}

func hasDigit(text string) bool { return strings.ContainsFunc(text, unicode.IsDigit) }

// maxUniform is the most members of one type that a nested object has without being a map.
const maxUniform = 30

// census counts the members of a shape's objects.
type census struct {
	names int
	// always counts the names that every object had, and rare those that one or a tenth had.
	always, rare int
	// numbered counts the names with a digit.
	numbered int
	// echoed says that names were also values. A few constant names may equal a value now and then
	// by chance, as email does beside "channel": "email".
	echoed bool
	// uniform says that all values were of one type, apart from null, and flat that none had contents.
	uniform, flat bool
}

func censusOf(s *shape) census {
	c := census{names: len(s.members)}
	var types typeSet
	var echoes, echoedNames int
	if s.rest != nil {
		types = s.rest.types
	}
	for name, m := range s.members {
		types |= m.types
		if m.values == s.objects {
			c.always++
		} else if m.values == 1 || m.values*10 <= s.objects {
			c.rare++
		}
		if hasDigit(name) {
			c.numbered++
		}
		echoes += m.echoes
		echoedNames += min(m.echoes, 1)
		byChance := echoes < s.objects && 2*echoedNames < c.names
		c.echoed = c.echoed || namedAsValue(m, s) || !byChance
	}
	c.flat = types&(typeObject|typeArray) == 0
	c.uniform = len((types &^ typeNull).names()) <= 1
	return c
}

// namedAsValue reports whether a member's name is data because it was also a value. Such a name is a
// field only if it stays from one object to the next.
func namedAsValue(member, parent *shape) bool {
	stays := member.values == parent.objects && parent.objects > 1
	return member.namedAsKey || member.echoes > 0 && !stays
}

// fieldNames returns the sorted names of the members that are fields. undecided says that the
// sample cannot tell, so that there are none. A payload's top level is rarely a map, and needs
// stronger evidence than a nested object.
//
// An object whose names all have a digit counts as a map. So does a nested one whose values have one type,
// if the sample has it only once, if it has more than maxUniform members, if one of its names is data, or
// if its names often equal values elsewhere in the event.
func fieldNames(s *shape, top bool) (fields []string, undecided bool) {
	c := censusOf(s)
	nestedUniform := c.uniform && !top
	besideData := c.echoed || s.rest != nil
	switch {
	case s.mixed, c.numbered == c.names, c.uniform && s.crowded:
		return nil, false
	case nestedUniform && (besideData || c.names > maxUniform):
		return nil, false
	case nestedUniform && s.objects == 1:
		return nil, true
	}
	mostlyRare := c.rare*2 > c.names && (c.rare >= 3 || c.always == 0)
	mostlyOptional := nestedUniform && c.names > 3*c.always
	mayBeMap := c.uniform || c.flat && !top
	noneInCommon := mayBeMap && c.always == 0
	varying := mostlyRare || mostlyOptional || noneInCommon
	onlyConstant := varying || s.crowded
	for _, name := range slices.Sorted(maps.Keys(s.members)) {
		m := s.members[name]
		optional := m.values < s.objects
		if namedAsValue(m, s) || optional && onlyConstant {
			continue
		}
		fields = append(fields, name)
	}
	return fields, false
}
