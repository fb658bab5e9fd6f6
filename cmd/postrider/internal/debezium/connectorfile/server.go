package connectorfile

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/text/input"
)

// serverPrefixes map the names of Debezium Server to those of Kafka Connect. Later ones win.
var serverPrefixes = [][2]string{
	{"debezium.source.", ""},
	{"debezium.transforms", "transforms"},
	{"debezium.predicates", "predicates"},
	{"debezium.sink.kafka.producer.", "producer.override."},
	{"debezium.format.schemas.", "key.converter.schemas."},
	{"debezium.format.schemas.", "value.converter.schemas."},
	{"debezium.format.schemas.", "header.converter.schemas."},
	{"debezium.format.key.", "key.converter."},
	{"debezium.format.value.", "value.converter."},
	{"debezium.format.header.", "header.converter."},
}

var serverFormats = map[string]string{
	"json":          JSONConverter,
	"jsonbytearray": JSONConverter,
	"simplestring":  "org.apache.kafka.connect.storage.StringConverter",
	"binary":        "io.debezium.converters.BinaryDataConverter",
}

// serverEscapes are the ways to keep Quarkus from expanding an expression.
var serverEscapes = strings.NewReplacer("$$", "$", `\$`, "$")

// fromServer translates the properties of Debezium Server, which runs with Quarkus's profile prod.
func fromServer(server Options) (Options, error) {
	for name, value := range server {
		if plain, ok := strings.CutPrefix(name, "%prod."); ok {
			server[plain] = value
		}
	}
	if sink := server["debezium.sink.type"]; sink != "kafka" {
		return nil, fmt.Errorf("debezium.sink.type: %s is not supported, only kafka is", input.Quote(sink))
	}
	options := Options{}
	for _, prefix := range serverPrefixes {
		for name, value := range server {
			if rest, ok := strings.CutPrefix(name, prefix[0]); ok {
				options[prefix[1]+rest] = serverEscapes.Replace(value)
			}
		}
	}
	for _, part := range []string{"key", "value", "header"} {
		format := cmp.Or(server["debezium.format."+part], "json")
		if options[part+".converter"] = serverFormats[strings.ToLower(format)]; options[part+".converter"] == "" {
			return nil, fmt.Errorf("debezium.format.%s: %s is not supported", part, input.Quote(format))
		}
	}
	return options, nil
}
