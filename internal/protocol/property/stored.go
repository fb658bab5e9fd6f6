package property

import (
	"maps"
	"net/url"
	"regexp"
)

// varying matches the names of the headers and properties that tracers, brokers and Debezium change
// when a message is delivered or sent again.
var varying = regexp.MustCompile(`(?i)^(` +
	`(traceparent|tracestate|baggage|b3|uber-trace-id|x-amzn-trace-id|sentry-trace|elasticapmtraceparent|newrelic|diagnostic-id)(\.\d+)?$|` +
	`x-b3-|x-datadog-|dd-pathway-|__debezium|__dbz|x-(delivery|acquired)-count|x-(first-|last-)?death|x-stream-offset|x-opt-|_amq|` +
	`timestamp_in_ms$|amqp-absolute-expiry-time$|nats-|goog|pubsub-publish-time$)`)

// Stable encodes the properties that are the same in every copy of a message. It returns "" if there are none.
func Stable(properties map[string]string) string {
	stable := maps.Clone(properties)
	maps.DeleteFunc(stable, func(name, _ string) bool { return varying.MatchString(name) })
	return Encode(stable)
}

// Encode writes properties as a URL's query, sorted by name.
func Encode(properties map[string]string) string {
	query := make(url.Values, len(properties))
	for name, value := range properties {
		query.Set(name, value)
	}
	return query.Encode()
}

// Decode reverses [Encode]. It leaves out what it cannot read.
func Decode(text string) (properties Map) {
	query, _ := url.ParseQuery(text)
	for name, values := range query {
		properties.Set(name, values[0])
	}
	return properties
}

// header holds the properties of a stored message.
const header = "postrider-properties"

// Pack returns headers that also hold the properties, for a table that has a column only for headers.
func Pack(headers, properties map[string]string) map[string]string {
	if _, taken := headers[header]; taken || len(properties) == 0 {
		return headers
	}
	packed := map[string]string{header: Encode(properties)}
	maps.Copy(packed, headers)
	return packed
}

// Unpack reverses [Pack].
func Unpack(packed map[string]string) (headers, properties map[string]string) {
	headers = maps.Clone(packed)
	delete(headers, header)
	return headers, Decode(packed[header])
}

// Beside returns the headers together with the properties. It changes neither.
func Beside(headers, properties map[string]string) map[string]string {
	if len(properties) == 0 {
		return headers
	}
	all := Map(maps.Clone(headers))
	for name, value := range properties {
		all.Set(name, value)
	}
	return all
}
