package importer

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// This file finds out which rows the connector gets to see. A trigger takes all rows of a table or
// none. So a table that the connector does not see is left out, and one that it sees in part is refused.

// filteringParameter matches the parameters of a decoding plug-in that select tables or operations.
var filteringParameter = regexp.MustCompile(`(?i)(add|filter)-tables|actions|publication_names`)

// checkStream reports the options that narrow the stream, or that end it or the way back to it.
func (c *Connector) checkStream() {
	is := func(name string, values ...string) bool { return slices.Contains(values, strings.ToLower(c.raw(name))) }
	if slices.Contains(c.list("skipped.operations"), "c") {
		c.unsupported("skipped.operations")
	}
	if is("snapshot.mode", "initial_only") || is("snapshot.mode", "configuration_based") && !is("snapshot.mode.configuration.based.start.stream", "true") {
		c.refuse("snapshot.mode: %s ends the connector after its snapshot, but capture would send every new row", c.raw("snapshot.mode"))
	}
	if is("snapshot.mode", "custom") {
		c.warn("snapshot.mode: custom decides whether the connector reads the log at all, but capture sends every new row")
	}
	for _, name := range []string{"gtid.source.includes", "gtid.source.excludes"} {
		if c.raw(name) != "" && !is("gtid.source.filter.dml.events", "false") {
			c.refuse("%s withholds the rows that some servers write, but capture would send them", name)
		}
	}
	if filteringParameter.MatchString(c.raw("slot.stream.params")) {
		c.refuse("slot.stream.params withholds rows that capture would send: use table.include.list in a copy of the file")
	}
	if !is("slot.drop.on.stop", "", "false") {
		c.warn("slot.drop.on.stop drops the replication slot when the connector stops, which ends the way back: set it to false before the switch")
	}
	if strings.HasSuffix(c.raw("offset.storage"), "MemoryOffsetBackingStore") {
		c.warn("offset.storage forgets the connector's position when it stops, so the way back may skip or repeat events")
	}
	for _, name := range []string{"errors.tolerance", "event.processing.failure.handling.mode", "event.deserialization.failure.handling.mode"} {
		if is(name, "all", "warn", "skip", "ignore") {
			c.warn("%s lets the connector skip a row that it cannot send, but the relay holds such a row and the later rows of its key", name)
		}
	}
}

// selection is what the connector reads.
type selection struct {
	// tables has one table for all partitions of a table. parts has the names under which its rows appear.
	tables []capture.Table
	parts  map[capture.TableName][]capture.TableName
	// all has the database's other tables too, but not Postrider's. home is the outbox's schema.
	all  []capture.Table
	home string
	log  capture.Log
}

func (c *Connector) selectTables(ctx context.Context, db Catalog) (s selection, _ error) {
	own, err := db.OwnTables(ctx)
	if err != nil {
		return s, err
	}
	if s.all, err = db.Tables(ctx); err != nil {
		return s, err
	}
	if s.log, err = db.Log(ctx, c.publication()); err != nil {
		return s, err
	}
	if s.log.FiltersHidden {
		c.warn("this user may not see binlog-do-db and binlog-ignore-db, so a table that the log leaves out would be captured too")
	}
	s.home, s.parts = own[0].Schema, map[capture.TableName][]capture.TableName{}
	s.all = slices.DeleteFunc(s.all, func(t capture.Table) bool {
		return slices.Contains(own, t.Root) || strings.HasPrefix(t.String(), own[0].String()+"_delivered_")
	})
	bySchema, byTable := c.filter(c.schemaFilter), c.filter("table")
	listed := func(t capture.TableName) bool { return bySchema(t.Schema) && byTable(t.String()) }
	limit := c.limitingPublication(s.log)
	reads := func(t capture.TableName) bool {
		return listed(t) && !s.log.Unlogged[t] && (limit == nil || limit.Open || publishes(limit, t))
	}
	if i := slices.IndexFunc(own, reads); i >= 0 && c.err() == nil {
		say := c.warn
		if s.log.MayHaveReader {
			say = c.refuse
		}
		say("a running connector would also read Postrider's table %s, and fail: first set table.include.list to your outbox tables alone, in the connector and in its file", own[i])
	}
	for _, t := range s.all {
		if listed(t.TableName) && !s.log.Unlogged[t.TableName] && (limit == nil || publishes(limit, t.TableName)) {
			if s.parts[t.Root] = append(s.parts[t.Root], t.TableName); len(s.parts[t.Root]) == 1 {
				s.tables = append(s.tables, t)
			}
		}
	}
	for _, t := range s.all {
		switch {
		case !listed(t.TableName) || s.parts[t.Root] != nil || !c.listsTables():
		case s.log.Unlogged[t.TableName]:
			c.withheld(s, "table %s is not captured, because its rows are not in the database's log", t)
		default:
			c.withheld(s, "table %s is not captured, because publication %.80q does not have it under that name", t, c.publication())
		}
	}
	for _, item := range listedPattern.FindAllString(c.raw("table.include.list"), -1) {
		pattern := c.pattern("table.include.list", "(?i)"+strings.TrimSpace(item))
		if !slices.ContainsFunc(s.all, func(t capture.Table) bool { return pattern.MatchString(t.String()) }) {
			c.warn("table.include.list: %.80q matches no table that this user can see", item)
		}
	}
	return s, c.err()
}

// withheld warns of a table that is left out. If no table remains, that is the reason for the refusal.
func (c *Connector) withheld(s selection, format string, args ...any) {
	if len(s.tables) == 0 {
		c.refuse(format, args...)
	} else {
		c.warn(format, args...)
	}
}

func publishes(p *capture.Publication, t capture.TableName) bool {
	_, ok := p.Tables[t]
	return ok
}

func (c *Connector) listsTables() bool {
	return c.raw("table.include.list")+c.raw("table.whitelist") != ""
}

// publication names the connector's publication, or is "" if its plug-in uses none.
func (c *Connector) publication() string {
	if plugin := c.raw("plugin.name"); !strings.EqualFold(plugin, "pgoutput") && !placeholder.MatchString(plugin) {
		return ""
	}
	return cmp.Or(c.raw("publication.name"), "dbz_publication")
}

// limitingPublication returns the publication if it has a say in which tables the connector reads.
// In the mode filtered, the connector rewrites its publication at each start.
func (c *Connector) limitingPublication(log capture.Log) *capture.Publication {
	name, mode := c.publication(), strings.ToLower(c.raw("publication.autocreate.mode"))
	switch {
	case log.Publication == nil:
		if name != "" && (mode == "disabled" || placeholder.MatchString(name)) {
			c.warn("publication %.80q was not found, so the import cannot tell which rows it withholds", name)
		}
		return nil
	case !log.Publication.Inserts:
		c.refuse("publication %.80q does not publish inserts, so the connector sends no events", name)
	case placeholder.MatchString(mode):
		c.warn("publication.autocreate.mode has a placeholder, so tables outside publication %.80q are captured too", name)
		return nil
	case mode == "filtered":
		return nil
	}
	return log.Publication
}

// checkRows refuses an outbox table of which the connector and a trigger would not see the same rows and columns.
func (c *Connector) checkRows(s selection, table capture.Table, router config.Debezium) {
	parts := s.parts[table.Root]
	for _, t := range s.all {
		if t.Root != table.Root {
			continue
		}
		if s.log.Subscribed[t.TableName] {
			c.refuse("table %s gets rows from a subscription, which the connector sends, but which fire no trigger", t)
		}
		if !slices.Contains(parts, table.Root) && !slices.Contains(parts, t.TableName) && !s.log.Partitioned[t.TableName] {
			c.refuse("the connector reads partition %s, but not %s, and a trigger captures all partitions of a table", table, t)
		}
	}
	if s.log.Publication == nil {
		return
	}
	for _, t := range parts {
		published := s.log.Publication.Tables[t]
		if published.RowFilter != "" {
			c.refuse("publication %.80q has the row filter %.200s for table %s, but capture would send every row", c.publication(), published.RowFilter, t)
		}
		for _, column := range slices.Sorted(maps.Keys(router.Columns)) {
			if published.Columns != nil && !slices.Contains(published.Columns, column) {
				c.refuse("publication %.80q withholds column %q of table %s, but capture would send it", c.publication(), column, t)
			}
		}
	}
}
