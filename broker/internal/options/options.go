// Package options reads what a configuration file, and the query of a URL, say about
// a broker.
package options

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/text/input"
)

// Set are the options that a broker knows, by name, each with the function that
// takes its value.
type Set map[string]func(value string) error

// Other stands for the options that a broker does not know, where not even their
// names may be shown: its function makes the error.
const Other = ""

// Names returns the names of the options.
func (s Set) Names() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(name string) bool { return name == Other })
}

// Read takes the options of a URL's query, and those that were given by name. What
// stands in both is taken from the latter. All mistakes are reported at once, each
// after the broker's name.
func (s Set) Read(broker, query string, given map[string]string) error {
	values, err := url.ParseQuery(query)
	if err != nil {
		return fmt.Errorf("%s: the query of the url is malformed", broker) // its text may hold a secret
	}
	all := map[string]string{}
	for name, list := range values {
		all[name] = strings.Join(list, ",")
	}
	maps.Copy(all, given)
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(all)) {
		take, ok := s[name]
		other := s[Other]
		switch {
		case !ok && other != nil:
			errs = append(errs, fmt.Errorf("%s: %w", broker, other(all[name])))
		case !ok:
			errs = append(errs, fmt.Errorf("%s: option %q: unknown, not one of %s", broker, name, strings.Join(s.Names(), ", ")))
		default:
			if err := take(all[name]); err != nil {
				errs = append(errs, fmt.Errorf("%s: option %q: %w", broker, name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// Text is an option that is taken as it is.
func Text(field *string) func(string) error {
	return func(v string) error { *field = v; return nil }
}

// List is an option of several texts with commas or spaces between them.
func List(field *[]string) func(string) error {
	return func(v string) error {
		*field = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
		return nil
	}
}

// Number is an option that is a whole number.
func Number[T int | int64](field *T) func(string) error {
	return func(v string) error {
		n, err := input.Int(v)
		if err != nil {
			return fmt.Errorf("%q: not a number", v)
		}
		*field = T(n)
		return nil
	}
}

// Bool is an option that is on or off.
func Bool(field *bool) func(string) error {
	return func(v string) (err error) {
		if *field, err = input.Bool(v); err != nil {
			return fmt.Errorf("%q: not true or false", v)
		}
		return nil
	}
}

// Duration is an option that is a time such as 30s.
func Duration(field *time.Duration) func(string) error {
	return func(v string) (err error) {
		if *field, err = input.Duration(v); err != nil {
			return fmt.Errorf("%q: not a duration such as 30s", v)
		}
		return nil
	}
}

// Default sets a field that has its zero value.
func Default[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// Problems collects the mistakes in a broker's configuration, so that all of them are
// reported at once, each after the broker's name.
type Problems struct {
	Broker string
	errs   []error
}

// Add notes err, unless it is nil.
func (p *Problems) Add(err error) {
	if err != nil {
		p.errs = append(p.errs, fmt.Errorf("%s: %w", p.Broker, err))
	}
}

// Addf notes the mistake that the format describes.
func (p *Problems) Addf(format string, args ...any) { p.Add(fmt.Errorf(format, args...)) }

// Err joins the mistakes. It is nil if there are none.
func (p *Problems) Err() error { return errors.Join(p.errs...) }
