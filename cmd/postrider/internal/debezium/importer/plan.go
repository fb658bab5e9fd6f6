package importer

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connect"
	"github.com/postrider/postrider/outbox"
)

// Catalog describes the connector's database. [capture.Database] implements it.
type Catalog interface {
	Dialect() outbox.Dialect
	Tables(context.Context) ([]capture.Table, error)
	Columns(context.Context, capture.TableName) (map[string]*capture.Column, error)
	OwnTables(context.Context) ([]capture.TableName, error)
	Log(ctx context.Context, publication string) (capture.Log, error)
}

// Plan has the settings that replace a connector.
type Plan struct {
	Capture       []config.Capture
	Routers       []config.Debezium
	BrokerOptions map[string]any
	Warnings      []string
}

// Plan finds the connector's tables, and the settings that reproduce their records.
func (c *Connector) Plan(ctx context.Context, db Catalog) (*Plan, error) {
	if db.Dialect() != c.dialect {
		c.refuse("connector.class is for %v, but the database is %v", c.dialect, db.Dialect())
		return nil, c.err()
	}
	selected, err := c.selectTables(ctx, db)
	if err != nil {
		return nil, err
	}
	plan, apart := &Plan{BrokerOptions: c.brokerOptions()}, true
	for _, table := range selected.tables {
		columns, err := db.Columns(ctx, table.Root)
		if err != nil {
			return nil, err
		}
		settings, ok := c.follow(table.TableName, columns)
		if !ok {
			continue
		}
		c.checkRows(selected, table, settings)
		router, err := debezium.NewRouter(settings)
		if err != nil {
			c.refuse("table %s: %v", table, err)
			continue
		}
		plan.add(table.Root.In(selected.home), settings)
		apart = apart && router.KeepsTopicsApart() && slices.Equal(settings.Topics, plan.Routers[0].Topics)
	}
	if len(plan.Capture) == 0 && c.err() == nil {
		c.refuse("no table of this database passes table.include.list and reaches the event router")
	}
	for i := 0; i < len(plan.Capture) && !apart; i++ {
		plan.Capture[i].Topic = "=" + debezium.SharedTopic
	}
	if c.err() == nil {
		c.keepPatterns(plan, selected)
	}
	plan.Warnings = c.warnings
	return plan, c.err()
}

// add lets tables with the same settings share a router.
func (p *Plan) add(table string, s config.Debezium) {
	headers := slices.DeleteFunc(slices.Sorted(maps.Keys(s.Columns)), func(name string) bool { return name == s.Payload })
	p.Capture = append(p.Capture, config.Capture{Table: table, ID: s.ID, Topic: s.RouteBy, Key: s.Key, Payload: s.Payload, Headers: headers})
	for i, known := range p.Routers {
		if known.Tables = nil; reflect.DeepEqual(known, s) {
			p.Routers[i].Tables = append(p.Routers[i].Tables, table)
			return
		}
	}
	s.Tables = []string{table}
	p.Routers = append(p.Routers, s)
}

// follow returns the router of a table, or false if the table is refused or has no events.
func (c *Connector) follow(table capture.TableName, columns map[string]*capture.Column) (config.Debezium, bool) {
	included := c.filter("column")
	j := journey{
		topic:    func() string { return c.sourceTopic(table) },
		has:      func(name string) bool { return columns[name] != nil && included(table.String()+"."+name) },
		settings: config.Debezium{Columns: map[string]string{}, Constants: map[string]string{}},
	}
	for _, t := range c.transforms {
		j.pass(t)
	}
	s := j.settings
	isOutbox := j.has(s.ID) && j.has(s.Payload) && j.has(s.RouteBy)
	switch {
	case j.dropped, j.routed && !isOutbox && !c.listsTables(), !j.has(s.Payload) && c.isAuxiliary(table):
		c.warn("table %s is not captured, because the connector sends no outbox events for it", table)
		return s, false
	case !j.routed:
		c.refuse("table %s does not pass the event router, and Postrider sends no change events: keep a connector for it, and remove it from table.include.list in a copy of the file", table)
		return s, false
	case c.server && s.Partition != "":
		c.refuse("table.fields.additional.placement: a partition is not supported with Debezium Server")
	case c.server: // its Kafka sink sets no timestamp
		s.Timestamp = ""
	}
	if c.isHeartbeatTable(table) {
		c.warn("heartbeat.action.query writes to table %s, and these events end with the connector", table)
	}
	schemas := slices.ContainsFunc([]connect.Converter{c.key.other, c.value.other, c.header.other}, sendsSchemas)
	for _, placement := range slices.Concat([]string{s.ID, s.Key, s.Payload, s.RouteBy, s.Timestamp, s.Partition, s.EnvelopeVersion}, s.Headers, s.Envelope) {
		if name, _, _ := strings.Cut(placement, ":"); j.has(name) {
			if s.Columns[name] = c.declare(columns[name], schemas); s.Columns[name] == "" {
				c.refuse("table %s: column %q has the type %s, which is not supported in this form", table, name, columns[name].Type)
			}
		} else if name != "" {
			c.refuse("table %s has no column %.80q, which the event router needs", table, name)
		}
	}
	c.complete(&s, table, schemas)
	c.completeAvro(&s)
	return s, c.err() == nil
}

// complete adds the settings that come from outside the transforms.
func (c *Connector) complete(s *config.Debezium, table capture.TableName, schemas bool) {
	choose := func(from converter, column string) string {
		if strings.HasPrefix(s.Columns[column], "bytes") {
			return string(from.bytes)
		}
		return string(from.other)
	}
	s.KeyConverter, s.ValueConverter, s.HeaderConverter = choose(c.key, s.Key), choose(c.value, s.Payload), string(c.header.bytes)
	if s.Envelope != nil {
		if s.ValueConverter = string(c.value.other); sendsSchemas(c.value.other) {
			c.oneOf("schema.name.adjustment.mode", "none")
			s.EnvelopeName = c.sourceTopic(table)
		}
	}
	for _, name := range []string{"column.propagate.source.type", "datatype.propagate.source.type"} {
		if schemas && c.raw(name) != "" {
			c.unsupported(name)
		}
	}
	for name, value := range s.Constants {
		if strings.HasPrefix(s.HeaderConverter, "json") && json.Valid([]byte(value)) {
			c.refuse("InsertHeader: header %q is a number or a boolean, which is not supported with JsonConverter for headers", name)
		}
	}
	if reader := cmp.Or(c.raw(c.readerOption), c.defaultReader); !placeholder.MatchString(reader) {
		s.Reader = reader
	}
}

// sourceTopic is the topic of a table's change events before any transform.
func (c *Connector) sourceTopic(table capture.TableName) string {
	if !slices.Contains([]string{"", "SchemaTopicNamingStrategy", "DefaultTopicNamingStrategy"}, c.class("topic.naming.strategy")) {
		c.unsupported("topic.naming.strategy")
	}
	prefix := c.text("topic.prefix", c.raw("database.server.name"))
	return strings.Join([]string{prefix, table.Schema, table.Name}, c.text("topic.delimiter", "."))
}

// isAuxiliary reports whether the connector uses a table for its signals or heartbeats.
func (c *Connector) isAuxiliary(table capture.TableName) bool {
	return strings.EqualFold(c.raw("signal.data.collection"), table.String()) || c.isHeartbeatTable(table)
}

func (c *Connector) isHeartbeatTable(table capture.TableName) bool {
	return regexp.MustCompile(`(?i)\b(into|update)\s+(\S+\.)?\W?` + regexp.QuoteMeta(table.Name) + `\b`).MatchString(c.raw("heartbeat.action.query"))
}
