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
)

func isID(text string) bool {
	return hasDigit(text) && (idSpelling.MatchString(text) || hexDigits.MatchString(text))
}

// isData also takes "$ref" for data, because AsyncAPI's parser fails on a property of that name.
func isData(name string) bool {
	return !isSpeltAsField(name) || isID(name) || name == "$ref"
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
	// numbered counts the names with a digit, and echoed those that were also a value.
	numbered, echoed int
	// uniform says that all values were of one type, apart from null.
	uniform bool
}

func censusOf(s *shape) census {
	c := census{names: len(s.members)}
	var types typeSet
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
		if m.namedAsKey || m.namedAsText {
			c.echoed++
		}
	}
	c.uniform = len((types &^ typeNull).names()) <= 1
	return c
}

// fieldNames returns the sorted names of the members that are fields. undecided says that the
// sample cannot tell, so that there are none. A payload's top level is rarely a map, and needs
// stronger evidence than a nested object.
func fieldNames(s *shape, top bool) (fields []string, undecided bool) {
	c := censusOf(s)
	nestedUniform := c.uniform && !top
	besideData := c.echoed > 0 || s.rest != nil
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
	noneInCommon := c.uniform && c.always == 0
	varying := mostlyRare || mostlyOptional || noneInCommon
	onlyConstant := varying || s.crowded
	for _, name := range slices.Sorted(maps.Keys(s.members)) {
		m := s.members[name]
		optional := m.values < s.objects
		// A name that is also a value is a field only if it stays from one object to the next.
		echoed := m.namedAsText && (optional || s.objects == 1)
		isValue := m.namedAsKey || echoed
		if isValue || optional && onlyConstant {
			continue
		}
		fields = append(fields, name)
	}
	return fields, false
}
