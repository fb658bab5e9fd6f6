package config

import (
	"cmp"
	"reflect"
	"strings"

	"github.com/postrider/postrider/internal/text/input"
)

// overlay applies the flags, or the variables POSTRIDER_DATABASE and
// POSTRIDER_BROKER. They suffice without a file. Beside a file, the database
// takes the place of the URL of the file's only one, with all its other
// settings; the broker is the one that is named default.
func (c *Config) overlay(s Sources, known Known, lookup func(string) (string, bool), problems *Problems) {
	if broker, _ := firstOf(s.Broker, "--broker", "POSTRIDER_BROKER", lookup); broker != "" {
		b := defaults[Broker]()
		b.URL, b.URLFile = urlOrFile(broker)
		c.putBroker(b, problems)
	}
	database, from := firstOf(s.Database, "--database", "POSTRIDER_DATABASE", lookup)
	if database == "" && !problems.unread["databases[0].url"] && !problems.unread["databases[0].url_file"] && !problems.unread["databases"] {
		if ambient := s.ambientDatabase(c, known, lookup); ambient != "" {
			if len(c.Databases) == 0 {
				c.Databases = []Database{defaults[Database]()}
			}
			c.Databases[0].URL = ambient
		}
	}
	if database != "" && len(c.Databases) == 0 {
		c.Databases = []Database{defaults[Database]()}
	}
	names := s.Schema + s.Table + s.Prefix
	switch {
	case database == "" && names == "":
	case len(c.Databases) > 1 && s.OfApplication:
		if database != "" {
			s.note(Note{Text: "using the file's databases in place of the application's, because it lists several"})
		}
		for i, d := range c.Databases {
			c.Databases[i] = d.withDefaultNames(s)
		}
	case len(c.Databases) > 1:
		if database == "" {
			from = "--schema, --table or --prefix"
		}
		problems.add("databases", "%s is for one database, and there are %d (set POSTRIDER_DATABASES__0__URL and the like)",
			from, len(c.Databases))
	case len(c.Databases) == 1:
		d := &c.Databases[0]
		if database != "" {
			d.URL, d.URLFile = urlOrFile(database)
			d.DirectURL, d.DirectURLFile = "", ""
			d.dropAWSIAMForPassword()
			problems.replaced("databases[0]", "url", "url_file", "direct_url", "direct_url_file")
		}
		for field, flag := range map[string]string{"schema": s.Schema, "table": s.Table, "prefix": s.Prefix} {
			if flag != "" {
				problems.replaced("databases[0]", field)
			}
		}
		*d = d.WithSchema(s.Schema)
		d.Table = cmp.Or(s.Table, d.Table)
		d.Prefix = cmp.Or(s.Prefix, d.Prefix)
	}
}

// withDefaultNames takes from the flags the names that the file does not set.
func (d Database) withDefaultNames(s Sources) Database {
	d.Schema = cmp.Or(d.Schema, s.Schema)
	if d.Table == "" && d.Columns == nil && d.Prefix == defaults[Database]().Prefix {
		d.Table, d.Prefix = s.Table, cmp.Or(s.Prefix, d.Prefix)
	}
	return d
}

// firstOf returns a flag's value or else a variable's, and where it is from.
func firstOf(flag, flagName, variable string, lookup func(string) (string, bool)) (value, from string) {
	if flag != "" {
		return flag, flagName
	}
	value, _ = lookup(variable)
	if input.Clean(value) == "" {
		return "", variable
	}
	return value, variable
}

func (c *Config) putBroker(b Broker, problems *Problems) {
	for i := range c.Brokers {
		if c.Brokers[i].Name == b.Name {
			b.Debezium = c.Brokers[i].Debezium // another address must not change the records
			c.Brokers[i] = b
			for _, f := range fieldsOf(reflect.TypeFor[Broker]()) {
				if f.name != "name" && f.name != "debezium" { // an unknown name leaves it open which broker is replaced
					problems.replaced(index("brokers", i), f.name)
				}
			}
			return
		}
	}
	c.Brokers = append(c.Brokers, b)
}

// urlOrFile splits what a flag says: a URL, or @FILE that holds it.
func urlOrFile(text string) (url, file string) {
	if file, ok := strings.CutPrefix(input.Clean(text), "@"); ok {
		return "", file
	}
	return text, ""
}
