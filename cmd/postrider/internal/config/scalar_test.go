package config

import (
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestLoad_FormsThatToolsWrite(t *testing.T) {
	t.Parallel()
	const database = `databases: [{url: "sqlite:a.db", %s}]`
	const route = small + "routes: [{%s}]"
	const option = `brokers: [{url: "nats://h", options: {%s}}]`
	for _, c := range []struct{ file, written, meant string }{
		{database, `doorbell: false`, `doorbell: "off"`},
		{database, `doorbell: "false"`, `doorbell: "off"`},
		{database, `doorbell: "${NO}"`, `doorbell: "off"`},
		{`databases: [{url: "postgres://h/d", %s}]`, `doorbell: true`, `doorbell: "on"`},
		{database, `batch: "100"`, `batch: 100`},
		{database, `batch: 100.0`, `batch: 100`},
		{database, `batch: 010`, `batch: 8`},
		{database, `name: 007`, `name: "007"`},
		{database, `name: 2026-01-31`, `name: "2026-01-31"`},
		{database, `retention: "", claim: "", floors: "", disk_budget: ""`, ``},
		{database, `table: t, columns: {status: {sent: 01}}`, `table: t, columns: {status: {sent: 1}}`},
		{"%s", `admin: {listen: false}`, `admin: {listen: "off"}`},
		{"%s", `admin: {actions: "true", insecure_http: yes}`, `admin: {actions: true, insecure_http: true}`},
		{"%s", `relay: {memory: 1.34217728e+08, max_rate: "1e+06"}`, `relay: {memory: 128MiB, max_rate: 1000000}`},
		{"%s", `consumers: [{name: a, max_attempts: ""}, {name: b, max_attempts: "${EMPTY}"}]`, `consumers: [{name: a}, {name: b, max_attempts: 0}]`},
		{route, `retry: {factor: "1.5"}`, `retry: {factor: 1.5}`},
		{route, `headers: {<<: {a: &v 1.10}, b: *v, c: 2}`, `headers: {a: "1.10", b: "1.10", c: "2"}`},
		{option, `id: 123456789012345678901234, pin: 0042`, `id: "123456789012345678901234", pin: "0042"`},
	} {
		got, err := load(t, fmt.Sprintf(c.file, c.written), withEnv("NO=no", "EMPTY="))
		want, wantErr := load(t, fmt.Sprintf(c.file, c.meant))
		if err != nil || wantErr != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s is not read as %s: %v, %v\n%+v", c.written, c.meant, err, wantErr, got)
		}
	}
}

func TestLoad_IgnoresQuotesAroundEveryVariable(t *testing.T) {
	t.Parallel()
	const file = `
databases: [{url: "sqlite:${NAME}.db", table: "${NAME}_events", where: "${WHERE}", columns: {id: "${NAME}"}}]
brokers: [{url: "nats://h", options: {name: "${NAME}"}}]
routes: [{topic: "${NAME}.*", headers: {a: "${NAME}", b: "${EMPTY:-none}"}}]`
	loadWith := func(quote func(string) string) *Config {
		var env []string
		for name, value := range map[string]string{
			"NAME": "shop", "WHERE": "kind = 1", "EMPTY": "", "POSTRIDER_BROKER": "", "POSTRIDER_RELAY__LEASE": "30s",
			"POSTRIDER_DATABASES__0__PREFIX": "own", "POSTRIDER_ROUTES__0__DESTINATION": "orders", "POSTRIDER_BROKERS__0__OPTIONS__DOMAIN": "hub",
		} {
			env = append(env, name+"="+quote(value))
		}
		c, err := load(t, file, withEnv(env...))
		must(t, err)
		return c
	}
	want := loadWith(func(value string) string { return value })
	for _, form := range []string{`"%s"`, `'%s'`, " %s ", "\"%s\"\r", "“%s”"} {
		if got := loadWith(func(value string) string { return fmt.Sprintf(form, value) }); !reflect.DeepEqual(got, want) {
			t.Errorf("%q:\n got %+v\nwant %+v", form, got, want)
		}
	}
}

func TestLoad_KeepsQuotesThatHaveAMeaning(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ where, variable, want string }{
		{`"region = ${V}"`, `'eu'`, `region = 'eu'`},
		{`"region = '${V}'"`, `"eu"`, `region = 'eu'`},
		{`"region LIKE 'it''s ${V}%'"`, `'eu'`, `region LIKE 'it''s eu%'`},
		{`"a = '${V}' OR b = ${V}"`, `'eu'`, `a = 'eu' OR b = 'eu'`},
		{`"\"it's\" = ${V}"`, `'eu'`, `"it's" = 'eu'`},
		{`'"${V}" = 1'`, `"isReady"`, `"isReady" = 1`},
		{`"region = '${V}'"`, `'"eu"'`, `region = '"eu"'`},
		{`"${V}"`, `"a" = "b"`, `"a" = "b"`},
		{`"${V}"`, `'"isReady"'`, `"isReady"`},
		{`'"isReady"'`, ``, `"isReady"`},
	} {
		got, err := load(t, `databases: [{url: "sqlite:a.db", table: t, columns: {id: id}, where: `+c.where+`}]`, withEnv("V="+c.variable))
		must(t, err)
		if where := got.Databases[0].Where; where != c.want {
			t.Errorf("%s with %s is %s, want %s", c.where, c.variable, where, c.want)
		}
	}
}

func TestLoad_RefusesFormsWithSeveralMeanings(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`routes: [{headers: {country: false}}]`: "true or false instead of a text (put it in quotes)",
		`admin: {listen: true}`:                 "admin.listen: true or false instead of a text",
		`admin: {listen: 0}`:                    "admin.listen: must be HOST:PORT or off",
		`admin: {payloads: false}`:              "admin.payloads: true or false instead of a text",
		`admin: {actions: 2}`:                   "a number instead of true or false",
		`relay: {lease: 30.0}`:                  "instead of a duration",
		`relay: {lease: "30"}`:                  "is no duration",
		`relay: {active: true}`:                 "true or false instead of a whole number",
		`relay: {active: 1.5}`:                  "a fraction instead of a whole number",
		`relay: {active: "-1"}`:                 "negative number",
	} {
		if _, err := load(t, small+text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func TestScrubber_KnowsASecretOptionWithoutQuotes(t *testing.T) {
	t.Parallel()
	var s Scrubber
	s.AddOptions(map[string]any{"password": 735192, "rate": 5000})
	if got := s.Scrub("735192 5000"); got != "*** 5000" {
		t.Errorf("got %q", got)
	}
}

// TestSchema_AgreesWithTheDecoder tries each form on every setting that takes a single value.
func TestSchema_AgreesWithTheDecoder(t *testing.T) {
	t.Parallel()
	forms := []any{
		nil, "", " ", true, false, 1.0, 7.0, 1e6, 1.5, "1", "7", " 7 ", "7.0", "1e+06", "1_000", "true", "False", "yes", "on", "OFF",
		"5s", "auto", "AUTO", "nonsense",
		[]any{"x"},
		map[string]any{"x": "y"},
	}
	var root jsonSchema
	must(t, json.Unmarshal(Schema(), &root))
	var walk func(reflect.Type, jsonSchema, string)
	walk = func(section reflect.Type, schema jsonSchema, path string) {
		for _, f := range fieldsOf(section) {
			kind, own := section.FieldByIndex(f.index).Type, schema.Properties[f.name]
			if kind.Kind() == reflect.Slice && kind.Elem().Kind() == reflect.Struct {
				kind, own = kind.Elem(), *own.Items
			}
			if kind.Kind() == reflect.Struct {
				walk(kind, own, join(path, f.name))
			}
			if slices.Contains([]reflect.Kind{reflect.Struct, reflect.Slice, reflect.Map, reflect.Interface}, kind.Kind()) {
				continue
			}
			for _, form := range forms {
				var problems Problems
				decode(map[string]any{f.name: form}, reflect.New(section).Elem(), path, &problems)
				if read, allowed := len(problems.List) == 0, own.allows(form); read != allowed {
					t.Errorf("%s.%s: %#v: read %v, allowed by the schema %v", path, f.name, form, read, allowed)
				}
			}
		}
	}
	walk(reflect.TypeFor[Config](), root, "")
}

// jsonSchema has the keywords that [Schema] uses.
type jsonSchema struct {
	Type             []string
	Enum             []any
	AnyOf            []jsonSchema
	Minimum, Maximum *float64
	Pattern          string
	Properties       map[string]jsonSchema
	Items            *jsonSchema
}

func (s jsonSchema) allows(value any) bool {
	switch {
	case s.AnyOf != nil:
		return slices.ContainsFunc(s.AnyOf, func(one jsonSchema) bool { return one.allows(value) })
	case s.Enum != nil:
		return slices.ContainsFunc(s.Enum, func(one any) bool { return reflect.DeepEqual(one, value) })
	}
	has := func(name string) bool { return slices.Contains(s.Type, name) }
	switch v := value.(type) {
	case nil:
		return has("null")
	case bool:
		return has("boolean")
	case string:
		return has("string") && regexp.MustCompile(s.Pattern).MatchString(v)
	case float64:
		return (has("number") || has("integer") && v == math.Trunc(v)) && (s.Minimum == nil || v >= *s.Minimum) && (s.Maximum == nil || v <= *s.Maximum)
	}
	return false
}
