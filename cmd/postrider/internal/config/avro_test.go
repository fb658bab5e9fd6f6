package config

import (
	"strings"
	"testing"
)

func TestAvro_Mistakes(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]string{
		`{subject: s}`:                                       "avro.registry.url: missing",
		`{registry: {url: "http://r"}}`:                      "needs a Kafka broker",
		`{registry: {url: "http://r"}}, format: structured`:  "cannot be combined with the format structured",
		`{registry: {url: "r:8081"}}`:                        "must be http[s]://",
		`{registry: {url: "http://key:12/hunter2@r"}}`:       "must be http[s]://",
		`{registry: {url: "http://r", password: hunter2}}`:   "username goes together",
		`{registry: {url: "http://r", tls: {ca_file: x}}}`:   "the URL has no TLS",
		`{registry: {url: "http://r", token_file: missing}}`: "registry.token_file",
		`{registry: {url: "http://r", identity_pool: p}}`:    "need token_file",
		`{subject: "{key}"}`:                                 "unknown token",
		`{version: -1}`:                                      "avro.version",
		`{refresh: 1ms}`:                                     "at least 1s",
	} {
		_, err := load(t, "brokers: [{url: 'stdout:'}]\nroutes: [{avro: "+settings+"}]\n")
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %s", settings, err, want)
		}
	}
}

func TestAvro_RedactedHidesCredentials(t *testing.T) {
	t.Parallel()
	registry := Registry{URL: "http://a/api, http://user:hunter2@b", Password: "hunter2"}
	c := Config{Routes: []Route{{Sending: Sending{Avro: Avro{Registry: registry}}}}, Consumers: []Consumer{{Avro: AvroSource{registry}}}}
	c.Brokers = []Broker{{Debezium: []Debezium{{KeyAvro: AvroConverter{Registry: registry}, ValueAvro: AvroConverter{Registry: registry}}}}}
	text, err := c.Redacted().YAML()
	if err != nil || strings.Contains(string(text), "hunter2") || strings.Count(string(text), "http://a/api") != 4 ||
		c.Routes[0].Avro.Registry != registry || c.Brokers[0].Debezium[0].KeyAvro.Registry != registry {
		t.Errorf("%v\n%s", err, text)
	}
}

func TestAvro_IsRefusedBesideDebeziumsEncoding(t *testing.T) {
	t.Parallel()
	_, err := load(t, "brokers: [{url: 'stdout:', debezium: [{}]}]\nroutes: [{avro: {registry: {url: 'http://r'}}}]\n")
	if err == nil || !strings.Contains(err.Error(), "its broker's debezium setting") {
		t.Error(err)
	}
}

func TestAvroConverter_Mistakes(t *testing.T) {
	t.Parallel()
	for routers, want := range map[string]string{
		`{key_converter: avro}`:                                                  "debezium[0].key_avro.registry.url: missing",
		`{value_avro: {schema: find}}`:                                           "needs the converter avro",
		`{value_converter: avro, value_avro: {subject: "{type}"}}`:               "unknown token",
		`{value_converter: avro, value_avro: {registry: {url: "http://r"}}}, {}`: "the same key_avro and value_avro as the first router",
	} {
		if _, err := load(t, "brokers: [{url: 'stdout:', debezium: ["+routers+"]}]\n"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", routers, err, want)
		}
	}
}
