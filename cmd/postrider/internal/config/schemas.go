package config

import (
	"cmp"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/db/postgres/schemachoice"
	"github.com/postrider/postrider/relay"
)

// defaultHub is postgres.DefaultHub; this package knows no store.
const defaultHub = "postrider"

// IsPattern reports whether the database stands for many schemas. One that does not and
// has a Hub is a single schema of a pattern.
func (d Database) IsPattern() bool { return strings.Contains(d.Schema, "*") }

// SchemaSource says where the schema comes from. The URL's counts as named where no library
// writes the events, or where it is a pattern.
func (d Database) SchemaSource() schemachoice.Source {
	switch {
	case d.Schema == "":
		return schemachoice.Unnamed
	case d.schemaFromURL && d.Columns == nil && len(d.Capture) == 0 && d.Hub == "":
		return schemachoice.FromURL
	}
	return schemachoice.Named
}

// IsConsumer reports whether the tables are those of a "postrider consume".
func (d Database) IsConsumer() bool { return strings.HasPrefix(d.Prefix, "consume_") }

// IsHub reports whether the database stands for the hub of a pattern.
func (d Database) IsHub() bool { return d.Hub != "" && d.Hub == d.Schema }

// WithSchema returns the database with another schema or pattern; "" keeps its own. A
// pattern gets its hub, and a schema keeps it if it is one of that pattern.
func (d Database) WithSchema(schema string) Database {
	was := d
	d.Schema = cmp.Or(schema, d.Schema)
	hub := cmp.Or(d.Hub, defaultHub)
	switch {
	case d.IsPattern(), was.IsPattern() && (schema == hub || naming.MatchTopic(was.Schema, schema)):
		d.Hub = hub
	case was.IsPattern():
		d.Hub = ""
	}
	if d.Hub != "" && d.Hub != d.Schema && !d.IsPattern() {
		d.Doorbell = "off" // the hub's rings for all
	}
	return d
}

// checkSchemas refuses what does not go with a pattern of schemas.
func (c *Config) checkSchemas(i int, scheme string, known Known, problems *Problems) {
	const apart = "not with a pattern of schemas (name each schema as a database of its own)"
	c.Databases[i] = c.Databases[i].WithSchema("")
	d, path := c.Databases[i], index("databases", i)
	switch {
	case d.Hub == "":
		return
	case !known.require(scheme, SchemaPatterns, path+".schema", problems):
	case strings.Contains(d.Hub, "*"):
		problems.add(path+".hub", "is a pattern (name one schema)")
	case slices.ContainsFunc(c.Databases[:i], func(o Database) bool {
		return o.URL == d.URL && o.URLFile == d.URLFile && o.Hub == d.Hub && o.Prefix == d.Prefix
	}):
		problems.add(path+".hub", "%q is used twice (give each pattern a hub of its own)", d.Hub)
	}
	if d.Columns != nil {
		problems.add(path+".columns", apart)
	}
	if d.DiskBudget > 0 {
		problems.add(path+".disk_budget", apart)
	}
	if d.Claim == relay.ClaimCompeting {
		problems.add(path+".claim", "competing: "+apart)
	}
	for _, t := range c.Targets() {
		if t.Resolve != "" && t.Route.Serves(d.Name) {
			problems.add(t.path+".resolve", apart)
		}
	}
}
