package importer

import (
	"fmt"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/outbox"
)

// The tables map a database's types to those of package connect. [Connector.typeOf] refines the
// types that depend on a precision or on the connector's options.
var (
	postgresSource = source{
		dialect: outbox.Postgres, schemaFilter: "schema", readerOption: "slot.name", defaultReader: "debezium",
		types: map[string]string{
			"text": "string", "varchar": "string", "bpchar": "string", "citext": "string",
			"json": "json", "jsonb": "json", "uuid": "uuid", "xml": "xml", "enum": "enum", "bytea": "bytes", "bool": "boolean",
			"int2": "int16", "int4": "int32", "int8": "int64", "float4": "float", "float8": "double", "numeric": "decimal",
			"date": "date", "time": "time_micros", "timestamp": "timestamp", "timestamptz": "zoned_timestamp",
		},
		hasStandIn: func(string, bool) bool { return true },
	}
	mysqlSource = source{
		dialect: outbox.MySQL, schemaFilter: "database", readerOption: "database.user",
		types: map[string]string{
			// MySQL's BOOLEAN is a tinyint, and so a number. Debezium sends the same once it has taken a
			// snapshot of the schema.
			"char": "string", "varchar": "string", "tinytext": "string", "text": "string", "mediumtext": "string", "longtext": "string",
			"binary": "bytes", "varbinary": "bytes", "tinyblob": "bytes", "blob": "bytes", "mediumblob": "bytes", "longblob": "bytes",
			"json": "binlog_json", "uuid": "uuid", "enum": "enum", "bit": "boolean", "float": "float", "double": "double", "decimal": "decimal",
			"tinyint": "int8", "smallint": "int16", "mediumint": "int32", "int": "int32", "bigint": "int64",
			"tinyint unsigned": "int16", "smallint unsigned": "int32", "mediumint unsigned": "int32", "int unsigned": "int64", "bigint unsigned": "int64",
			"date": "date", "datetime": "timestamp", "timestamp": "zoned_timestamp",
		},
		hasStandIn: func(columnType string, notNull bool) bool {
			return columnType == "datetime" || columnType == "timestamp" && notNull
		},
	}
)

// standIns are the defaults that Debezium reports in place of an expression.
var standIns = map[string]string{
	"string": "", "json": "{}", "uuid": "00000000-0000-0000-0000-000000000000", "boolean": "false",
	"int16": "0", "int32": "0", "int64": "0", "float": "0", "double": "0", "decimal": "0",
	"date": "1970-01-01", "time_micros": "00:00:00", "timestamp": "1970-01-01", "zoned_timestamp": "1970-01-01",
}

// declare returns a column's entry in the setting columns, or "" if its type is not supported. Without
// schemas in the records, it leaves out what has no effect.
func (c *Connector) declare(column *capture.Column, schemas bool) string {
	text := c.typeOf(column)
	if text == "" || column.NotNull && !schemas {
		return text
	}
	if column.NotNull {
		text += " not null"
	}
	if column.Default != nil {
		return text + " default '" + *column.Default + "'"
	}
	if zero, ok := standIns[c.types[column.Type]]; ok && column.Computed && c.hasStandIn(column.Type, column.NotNull) {
		return text + " default '" + zero + "'"
	}
	return text
}

func (c *Connector) typeOf(column *capture.Column) string {
	switch name := c.types[column.Type]; {
	case name == "bytes":
		return strings.ReplaceAll(c.oneOf("binary.handling.mode", "bytes", "hex", "base64", "base64-url-safe"), "-", "_")
	case name == "enum":
		return "enum(" + column.Labels + ")"
	case name == "zoned_timestamp":
		return fmt.Sprintf("zoned_timestamp(%d)", column.Precision)
	case name == "decimal":
		return c.decimalType(column)
	case name == "date", name == "time_micros", name == "timestamp":
		return c.timeType(name, column.Precision)
	case column.Type == "bit" && column.Precision != 1:
		return ""
	case column.Type == "bigint unsigned":
		c.oneOf("bigint.unsigned.handling.mode", "long")
		return name
	default:
		return name
	}
}

func (c *Connector) decimalType(column *capture.Column) string {
	if mode := c.oneOf("decimal.handling.mode", "precise", "double", "string"); mode != "precise" {
		return mode
	}
	if column.Precision < column.Scale { // it has no fixed scale, or a negative one
		return ""
	}
	for _, settings := range c.jsonSettings {
		settings.oneOf("decimal.format", "base64")
	}
	return fmt.Sprintf("decimal(%d,%d)", column.Precision, column.Scale)
}

func (c *Connector) timeType(name string, digits int) string {
	switch mode := c.oneOf("time.precision.mode", "adaptive", "adaptive_time_microseconds", "connect"); {
	case name == "time_micros" && (mode == "connect" || digits <= 3):
		return ""
	case mode == "connect":
		return "connect_" + name
	case name != "timestamp":
		return name
	case digits <= 3:
		return "timestamp_millis"
	default:
		return "timestamp_micros"
	}
}
