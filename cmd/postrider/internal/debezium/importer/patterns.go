package importer

import (
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// plainName matches an item of an include list that is meant as one name, with its dots escaped or not.
var plainName = regexp.MustCompile(`^\^?([\w-]|\\?\.)+\$?$`)

// keepPatterns adds an entry for the tables that the connector would read if they were created later.
//
// If the columns and the router cannot depend on the table, that entry replaces those of the tables
// that it matches, so tenants can come and go. Otherwise it only reports a new table.
func (c *Connector) keepPatterns(plan *Plan, s selection) {
	entry, ok := c.patternEntry(s, plan)
	if !ok {
		return
	}
	matches, err := entry.Matcher()
	if err != nil {
		c.refuse("table.include.list: %.200v", err)
		return
	}
	captured, covered := map[string]bool{}, map[string]bool{}
	for _, t := range plan.Capture {
		captured[t.Table] = true
	}
	var except []string
	if entry.Except != "" {
		except = append(except, entry.Except)
	}
	for _, t := range s.all {
		switch name := t.Root.In(s.home); {
		case !matches(t.Schema, t.Name):
		case captured[name]:
			covered[name] = true
		default:
			except = append(except, regexp.QuoteMeta(t.String()))
		}
	}
	entry.Except = strings.Join(except, "|")
	if len(plan.Routers) > 1 || c.dependsOnTable(plan.Routers[0]) {
		c.warn("the records depend on their table, so a table that is created later is only reported: import again to capture it")
		plan.Capture = append(plan.Capture, entry)
		return
	}
	mapped := plan.Capture[0]
	mapped.Table, mapped.Pattern, mapped.Schemas, mapped.Except = "", entry.Pattern, entry.Schemas, entry.Except
	plan.Capture = append(slices.DeleteFunc(plan.Capture, func(t config.Capture) bool { return covered[t.Table] }), mapped)
	plan.Routers[0].Tables = nil // the only router takes all events
}

// patternEntry returns the connector's lists as an entry without columns, unless they only name tables.
// Without table.include.list, a later table must have the name of an imported one, as outboxevent does in
// a new tenant's schema, and the connector's other lists must not exclude it.
func (c *Connector) patternEntry(s selection, plan *Plan) (config.Capture, bool) {
	tables, exceptTables := c.lists("table")
	schemas, exceptSchemas := c.lists(c.schemaFilter)
	if tables == nil { // any table may have the router's columns, but only its name can tell in advance
		for _, t := range s.tables {
			if name := `[^.]+\.` + regexp.QuoteMeta(t.Root.Name); !slices.Contains(tables, name) && isCaptured(plan, t.Root, s.home) {
				tables = append(tables, name)
			}
		}
		limit := c.limitingPublication(s.log)
		openEnded := slices.ContainsFunc(schemas, isPattern) || schemas == nil && len(exceptTables)+len(exceptSchemas) > 0
		if !openEnded || limit != nil && !limit.Open {
			tables = nil
		}
	}
	tables = slices.DeleteFunc(tables, func(item string) bool { return !isPattern(item) })
	for _, schema := range exceptSchemas {
		exceptTables = append(exceptTables, `(?:`+strings.TrimSuffix(schema, "$")+`)\.[^.]*`)
	}
	return config.Capture{Pattern: strings.Join(tables, "|"), Schemas: strings.Join(schemas, "|"), Except: strings.Join(exceptTables, "|")}, len(tables) > 0
}

func isPattern(item string) bool { return !plainName.MatchString(item) }

func isCaptured(plan *Plan, table capture.TableName, home string) bool {
	return slices.ContainsFunc(plan.Capture, func(c config.Capture) bool { return c.Table == table.In(home) })
}

// dependsOnTable reports whether a table with the same columns could get another router than this one.
// That is so with a column list, with a TopicNameMatches predicate on the topic that Debezium names after
// the table, and with an envelope that has a schema, whose name contains the table's.
func (c *Connector) dependsOnTable(router config.Debezium) bool {
	if include, exclude := c.lists("column"); include != nil || exclude != nil || router.EnvelopeName != "" {
		return true
	}
	for _, t := range c.transforms {
		if t.predicate == topicMatches && !heartbeats.MatchString(t.operand) {
			return true
		}
		if t.kind == eventRouter && t.predicate == "" {
			break
		}
	}
	return false
}
