package config

import (
	"cmp"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/conn/connstr"
	"github.com/postrider/postrider/internal/text/input"
	"github.com/postrider/postrider/internal/text/suggest"
)

// Note tells the user what Load assumed or ignored.
type Note struct {
	Text string
	// Warning marks what is probably a mistake.
	Warning bool
}

func (s Sources) note(n Note) {
	if s.Note != nil {
		s.Note(n)
	}
}

// Ambient says when a configuration without a database takes one from the variables of other
// tools. They may belong to another program, so they must not fail a command that can work
// without a database.
type Ambient int

const (
	// AmbientAlways is for commands that need a database.
	AmbientAlways Ambient = iota
	// AmbientIfValid ignores a database that has a problem.
	AmbientIfValid
	// AmbientWithoutBroker ignores the variables if a broker is configured.
	AmbientWithoutBroker
	// AmbientNever ignores the variables.
	AmbientNever
)

// ambientDatabase takes the database from the variables that other tools use, if nothing
// else names one.
func (s Sources) ambientDatabase(c *Config, known Known, lookup func(string) (string, bool)) string {
	named := func(d Database) bool { return d.URL != "" || d.URLFile != "" }
	if len(c.Databases) > 1 || slices.ContainsFunc(c.Databases, named) {
		return ""
	}
	text, from := ambientURL(lookup)
	if text == "" {
		return ""
	}
	rule := s.Ambient
	if len(c.Databases) == 1 { // the file describes a database, and only its URL is missing
		rule = AmbientAlways
	}
	if rule == AmbientNever || rule == AmbientWithoutBroker && len(c.Brokers) > 0 {
		s.note(Note{Text: "not using the database in " + from + ", because this command works without one (pass --database to use it)"})
		return ""
	}
	why := ""
	p, err := connstr.Database(text)
	switch scheme, _ := SchemeOf(p.URL); {
	case err != nil:
		why = err.Error()
	case !slices.Contains(known.Databases, scheme):
		why = "it names a kind of database that Postrider does not support"
	case rule == AmbientIfValid:
		why = s.firstProblem(text, known)
	}
	if why != "" {
		s.note(Note{Warning: true, Text: from + " is ignored: " + why})
		return ""
	}
	s.note(Note{Text: "using the database in " + from + ", because nothing else names one"})
	return text
}

// ambientURL returns the URL that the variables of other tools give, and their names.
func ambientURL(lookup func(string) (string, bool)) (text, from string) {
	if text, _ := lookup("DATABASE_URL"); strings.TrimSpace(text) != "" {
		return text, "DATABASE_URL"
	}
	names, query := libpqVariables(lookup)
	if len(names) == 0 {
		return "", ""
	}
	return "postgres:///?" + strings.ReplaceAll(query.Encode(), "+", "%20"), strings.Join(names, ", ")
}

// firstProblem says what would be wrong with a database of this URL and of the flags, or "".
func (s Sources) firstProblem(text string, known Known) string {
	d := defaults[Database]().WithSchema(s.Schema)
	d.URL, d.Table, d.Prefix = text, s.Table, cmp.Or(s.Prefix, d.Prefix)
	trial, problems := &Config{Databases: []Database{d}}, new(Problems)
	trial.readURLs(Sources{Secrets: s.Secrets}, problems)
	if trial.checkDatabases(known, problems); len(problems.List) == 0 {
		return ""
	}
	return problems.List[0].Text
}

// libpqVariables returns those that are set, if they name a server or a database. The driver
// reads the other PG variables by itself.
func libpqVariables(lookup func(string) (string, bool)) (names []string, query url.Values) {
	query = url.Values{}
	for _, v := range [][2]string{
		{"PGSERVICE", "service"},
		{"PGHOST", "host"},
		{"PGPORT", "port"},
		{"PGDATABASE", "dbname"},
		{"PGUSER", "user"},
		{"PGPASSWORD", "password"},
		{"PGSSLMODE", "sslmode"},
	} {
		if value, _ := lookup(v[0]); value != "" {
			names = append(names, v[0])
			query.Set(v[1], strings.TrimSuffix(value, "\r"))
		}
		if query.Has("service") { // a service wins over variables, but not over a URL
			return names, query
		}
	}
	if !query.Has("host") && !query.Has("port") && !query.Has("dbname") {
		return nil, nil
	}
	return names, query
}

// plainVariables are the POSTRIDER_ variables that are not the path of a field.
var plainVariables = []string{"POSTRIDER_DATABASE", "POSTRIDER_BROKER", "POSTRIDER_CONFIG", consumerVariable, secretVariable}

const consumerVariable = "POSTRIDER_CONSUMER"

// ConsumerIn returns the consumer that an environment selects for the operator's commands, or "".
func ConsumerIn(env []string) string {
	name, _ := LookupIn(env)(consumerVariable)
	return input.Clean(name)
}

// otherVariables matches what Kubernetes sets for a service whose name begins with postrider,
// and the variables of the project's tests.
var otherVariables = regexp.MustCompile(`_SERVICE_(?:HOST|PORT\w*)=|_PORT=(?:tcp|udp|sctp)://|_PORT_\d+_(?:TCP|UDP|SCTP)|^POSTRIDER_(?:TEST_|SOAK|CHAOS_|BENCH_)`)

// warnOfVariables warns of each POSTRIDER_ variable that has no effect. One with a double
// underscore is the path of a field, and the decoder reports it if there is no such field.
func (s Sources) warnOfVariables(file []byte) {
	for _, variable := range s.Env {
		name, _, _ := strings.Cut(variable, "=")
		upper := strings.ToUpper(name)
		switch {
		case !strings.HasPrefix(upper, "POSTRIDER_"), slices.Contains(plainVariables, name), otherVariables.MatchString(variable):
		case strings.HasPrefix(name, "POSTRIDER_") && strings.Contains(name, "__"):
		case strings.Contains(string(file), "${"+name+"}"), strings.Contains(string(file), "${"+name+":-"):
		default:
			text := "the variable " + printable(name) + " has no effect"
			if nearest := nearestVariable(upper); nearest != "" {
				text += " (did you mean " + nearest + "?)"
			}
			s.note(Note{Warning: true, Text: text})
		}
	}
}

// nearestVariable compares a name with each variable's whole path and with its last step, so
// that POSTRIDER_LEASE finds POSTRIDER_RELAY__LEASE. It returns "" if no variable is similar.
func nearestVariable(name string) string {
	squeeze := strings.NewReplacer("POSTRIDER_", "", "_", "", "0", "").Replace
	typed := squeeze(strings.Replace(name, "POSTRIDER_DB", "DATABASE", 1))
	if bare := strings.TrimSuffix(strings.TrimSuffix(typed, "URL"), "DSN"); bare == "DATABASE" || bare == "BROKER" {
		typed = bare
	}
	best, least := "", 2+len(typed)/5
	for _, candidate := range append(slices.Clone(plainVariables), fieldVariables(reflect.TypeFor[Config](), "POSTRIDER_")...) {
		last := candidate[strings.LastIndex(candidate, "__")+1:]
		if _, setting, ok := strings.Cut(candidate, "_AVRO__"); ok { // VERSION or PASSWORD alone means something else
			last = "AVRO" + setting
		}
		if d := min(suggest.Distance(typed, squeeze(candidate)), suggest.Distance(typed, squeeze(last))); d < least {
			best, least = candidate, d
		}
	}
	return best
}

// fieldVariables lists the variables of a section's fields, with the index 0 for lists.
func fieldVariables(section reflect.Type, prefix string) []string {
	var names []string
	for _, f := range fieldsOf(section) {
		name, t := prefix+strings.ToUpper(f.name), section.FieldByIndex(f.index).Type
		if t.Kind() == reflect.Slice {
			name, t = name+"__0", t.Elem()
		}
		if t.Kind() == reflect.Struct {
			names = append(names, fieldVariables(t, name+"__")...)
		} else {
			names = append(names, name)
		}
	}
	return names
}
