package adaptertest

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// shared has values for the options that several brokers have.
var shared = map[string]string{"accept_drops": "true"}

// AllOptions returns a value for each named option: the one in values, or else "x".
func AllOptions(names []string, values map[string]string) map[string]string {
	all := map[string]string{}
	for _, name := range names {
		all[name] = cmp.Or(values[name], shared[name], "x")
	}
	return all
}

// WantFieldsSet checks that every field of the struct cfg has a value, apart from the
// named fields. Call it after parsing all options, to find fields that have no option.
func WantFieldsSet(t *testing.T, cfg any, except ...string) {
	t.Helper()
	for field, value := range reflect.ValueOf(cfg).Fields() {
		if value.IsZero() && !slices.Contains(except, field.Name) {
			t.Errorf("field %s has no option", field.Name)
		}
	}
}

// WantNamed checks that err mentions all the names.
func WantNamed(t *testing.T, err error, names ...string) {
	t.Helper()
	for _, name := range names {
		if err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("error %v does not name %s", err, name)
		}
	}
}

// WantRefused checks that newBroker refuses each configuration without showing secret.
func WantRefused[C, B any](t *testing.T, newBroker func(C) (B, error), secret string, configs []C) {
	t.Helper()
	for _, c := range configs {
		if _, err := newBroker(c); err == nil || strings.Contains(err.Error(), secret) {
			t.Errorf("%+v: %v, want an error without the password", c, err)
		}
	}
}
