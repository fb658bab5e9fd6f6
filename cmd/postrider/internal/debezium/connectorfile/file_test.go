package connectorfile

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

func file(t *testing.T, text string) string {
	name := filepath.Join(t.TempDir(), "connector")
	testutil.Must(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

const strimzi = "kind: KafkaConnect\nspec: {config: {key.converter: K}}\n---\nkind: KafkaConnector\nspec:\n  class: C\n  config:\n    n: 10000000\n    r: ë\\.${v}\n"

var forms = []string{
	`{"connector.class": "C", "n": 10000000, "r": "ë\\.${v}", "unset": null}`,
	"\ufeff" + `{"name": "x", "config": {"connector.class": " C", "n": "10000000", "r": "ë\\.${v}"}, "tasks": []}`,
	"# a comment \\\nconnector.class : C \r\n! another\rn 1000\\\r\n   0000\nr=\\u00eb\\\\.${v}",
	"connector.class=C\nn=1\nn=10000000\nr=ë\\\\.${v}\\",
	"connector.\\\n  class \\\n  = C\n  # a comment \\\nn=10000\\\n000\\\n\nr=\\\\\nr=ë\\\\.${v}",
	strimzi,
}

func TestReadConnector_ReadsEachForm(t *testing.T) {
	for _, text := range forms {
		got, err := ReadConnector(file(t, text))
		if err != nil || !maps.Equal(got.Options, Options{"connector.class": "C", "n": "10000000", "r": `ë\.${v}`}) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	if got, err := ReadWorker(file(t, strimzi)); err != nil || !maps.Equal(got, Options{"key.converter": "K", "value.converter": JSONConverter}) {
		t.Errorf("worker: %v, %v", got, err)
	}
}

const server = "debezium.source.connector.class=C\ndebezium.sink.type=kafka\n"

func TestReadConnector_TranslatesDebeziumServer(t *testing.T) {
	got, err := ReadConnector(file(t, server+"debezium.transforms.o.r=$${v}\ndebezium.format.schemas.enable=false\n%prod.debezium.format.key.schemas.enable=true"))
	o := got.Options
	if err != nil || !got.Server || o["transforms.o.r"] != "${v}" || o["header.converter"] != JSONConverter ||
		o["header.converter.schemas.enable"] != "false" || o["key.converter.schemas.enable"] != "true" {
		t.Errorf("%v, %v", got, err)
	}
}

func TestReadConnector_NamesWhatIsWrong(t *testing.T) {
	for want, text := range map[string]string{
		"no connector.class":     "",
		"line 2: not valid":      "{\"database.password\": \"hunter2\",\n}",
		"one connector":          "[{}, {}]",
		"a list or a group":      `{"transforms": ["hunter2"]}`,
		"several resources":      strimzi + "---\n" + strimzi,
		"hexadecimal":            `password=hunter2\u12`,
		"debezium.sink.type":     server + "debezium.sink.type=redis",
		"debezium.format.value":  server + "debezium.format.value=avro",
		"lines or items":         strings.Repeat("\n", 10*maxItems),
		"save the file as UTF-8": "password=hunter2\xeb",
		"the character itself":   `password=hunter2\uD83D\uDE00`,
		"has no name":            "=hunter2",
		"line 4: not valid prop": "a=1\\\n2\n\n=====\nb=hunter2",
		"line 2: not valid pro":  "a=1\npath=C:\\users\\hunter2",
		"line 3: option":         "\n\npassword=hunter2\\uD83D\\uDE00",
		"line 2: not a text":     "password=hunter2\n# Zo\xeb",
		"documents":              strimzi + strings.Repeat("---\n", 1000),
	} {
		if _, err := ReadConnector(file(t, text)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("want %q, got %v", want, err)
		}
	}
	huge := file(t, forms[0])
	testutil.Must(t, os.Truncate(huge, 160<<20))
	if _, err := ReadConnector(huge); err == nil || !strings.Contains(err.Error(), "at most 16 MiB") {
		t.Errorf("a huge file: %v", err)
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range forms {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if options, err := parse(text, "KafkaConnector"); (options == nil) == (err == nil) {
			t.Errorf("%v, %v", options, err)
		}
	})
}
