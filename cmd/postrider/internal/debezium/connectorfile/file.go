// Package connectorfile reads the options of a Kafka Connect connector or worker from the files in
// which users keep them: a REST body, a properties file, a Strimzi resource, or the properties of
// Debezium Server. It does not interpret them, and its errors quote no value.
package connectorfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/magiconair/properties"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/text/input"
)

// Options are options under their names in Kafka Connect, without white space around the values.
type Options map[string]string

// Connector is the content of a connector's file.
type Connector struct {
	Options Options
	// Server says that the connector runs in Debezium Server, which has no worker.
	Server bool
}

// JSONConverter is the converter of a worker whose distribution's settings were not changed.
const JSONConverter = "org.apache.kafka.connect.json.JsonConverter"

// ReadConnector reads the file of one connector.
func ReadConnector(name string) (Connector, error) {
	options, err := read(name, "KafkaConnector")
	c := Connector{Options: options, Server: options["debezium.source.connector.class"] != ""}
	if c.Server {
		c.Options, err = fromServer(options)
	}
	if err == nil && c.Options["connector.class"] == "" {
		err = errors.New("it has no connector.class, so it is no connector's file")
	}
	if err != nil {
		return Connector{}, fmt.Errorf("%s: %w", name, err)
	}
	return c, nil
}

// ReadWorker reads the properties of a worker, or Strimzi's KafkaConnect resource.
func ReadWorker(name string) (Options, error) {
	options, err := read(name, "KafkaConnect")
	if err == nil && options["key.converter"] == "" && options["value.converter"] == "" {
		err = errors.New("it has neither key.converter nor value.converter, so it is no worker's file")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return options, nil
}

func read(name, kind string) (Options, error) {
	text, err := input.ReadFile(name)
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, pathErr.Err // the caller names the file
	}
	return parse(text, kind)
}

var (
	lineEnds      = strings.NewReplacer("\r\n", "\n", "\r", "\n")
	looksLikeJSON = regexp.MustCompile(`^\s*([{\[]|//|/\*)`)
	looksLikeYAML = regexp.MustCompile(`(?m)^\s*["']?(spec|config)["']?\s*:`)
	documentStart = regexp.MustCompile(`(?m)^---( .*)?$`)
)

// parse tells the format by the content. kind is that of the Strimzi resource to look for.
func parse(raw []byte, kind string) (Options, error) {
	switch text := lineEnds.Replace(string(raw)); {
	case looksLikeJSON.MatchString(text):
		return parseJSON(text, kind)
	case looksLikeYAML.MatchString(text):
		return parseYAML(text, kind)
	default:
		return parseProperties(text)
	}
}

// parseProperties reads the format of java.util.Properties.
func parseProperties(text string) (Options, error) {
	if strings.Count(text, "\n") > maxItems {
		return nil, errTooMany
	}
	options := Options{}
	for number, line := range logicalLines(text) {
		if err := options.addProperty(line); err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
	}
	return options, nil
}

// logicalLines joins continued lines, which the library does only within a value. It yields each
// with the number of its first line, and leaves out comments, which cannot be continued.
func logicalLines(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		var joined strings.Builder
		var first int
		for i, line := range strings.Split(text+"\n", "\n") { // the last line may end in a backslash
			line = strings.TrimLeft(line, " \t\f")
			if joined.Len() == 0 {
				if line == "" || line[0] == '#' || line[0] == '!' {
					continue
				}
				first = i + 1
			}
			if backslashes := len(line) - len(strings.TrimRight(line, `\`)); backslashes%2 == 1 {
				joined.WriteString(line[:len(line)-1])
				continue
			}
			if !yield(first, joined.String()+line) {
				return
			}
			joined.Reset()
		}
	}
}

func (o Options) addProperty(line string) error {
	loader := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	parsed, err := loader.LoadBytes([]byte(line + "\n"))
	if err != nil {
		// The library's error may quote a value.
		return errors.New(`not valid properties: the line has no name, or \u lacks its four hexadecimal digits`)
	}
	for name, value := range parsed.Map() {
		// The library turns each half of an escaped surrogate pair into U+FFFD.
		if strings.ContainsRune(name+value, utf8.RuneError) && !strings.ContainsRune(line, utf8.RuneError) {
			return fmt.Errorf(`option %s has an escape from \uD800 to \uDFFF: write the character itself, in UTF-8`, input.Quote(name))
		}
		o[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return nil
}

func parseJSON(text, kind string) (Options, error) {
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal([]byte(text), new(json.RawMessage))); ok {
		return nil, fmt.Errorf("line %d: not valid JSON: %w", 1+strings.Count(text[:syntax.Offset], "\n"), syntax)
	}
	if strings.Count(text, ",") > maxItems {
		return nil, errTooMany
	}
	var tree map[string]any
	decoder := json.NewDecoder(strings.NewReader(text))
	if decoder.UseNumber(); decoder.Decode(&tree) != nil {
		return nil, errors.New("not a JSON object: give the file of one connector")
	}
	return fromTree(tree, kind)
}

// maxItems bounds the lines, list items or documents of a file, and with them the parsers' memory.
const maxItems = 100_000

var errTooMany = fmt.Errorf("more than %d lines or items (check that it is the right file)", maxItems)

// parseYAML finds the one document of a kind among others.
func parseYAML(text, kind string) (Options, error) {
	const maxDocuments = 100
	documents := documentStart.Split(text, maxDocuments+1)
	if len(documents) > maxDocuments {
		return nil, fmt.Errorf("more than %d documents (check that it is the right file)", maxDocuments)
	}
	var found map[string]any
	lines := 0 // before the document, so that errors count from the top of the file
	for _, document := range documents {
		tree, err := config.ParseDocument([]byte(strings.Repeat("\n", lines) + document))
		if err != nil {
			return nil, err
		}
		if lines += strings.Count(document, "\n"); lines > maxItems {
			return nil, errTooMany
		}
		if tree["kind"] == kind || tree["kind"] == nil && tree["config"] != nil {
			if found != nil {
				return nil, fmt.Errorf("it has several resources of the kind %s: put each into a file of its own", kind)
			}
			found = tree
		}
	}
	if found == nil {
		return nil, fmt.Errorf("it has no resource of the kind %s", kind)
	}
	return fromTree(found, kind)
}

// fromTree takes the options from the top level, from config, or from spec.config.
func fromTree(tree map[string]any, kind string) (Options, error) {
	options := Options{}
	if spec, ok := tree["spec"].(map[string]any); ok && tree["kind"] == kind {
		if class, ok := spec["class"].(string); ok {
			options["connector.class"] = strings.TrimSpace(class)
		} else {
			options["key.converter"], options["value.converter"] = JSONConverter, JSONConverter
		}
		tree, _ = spec["config"].(map[string]any)
	} else if inner, ok := tree["config"].(map[string]any); ok {
		tree = inner
	}
	for _, name := range slices.Sorted(maps.Keys(tree)) {
		switch value := tree[name].(type) {
		case nil:
		case map[string]any, []any:
			return nil, fmt.Errorf("option %s is a list or a group, but Kafka Connect takes only texts, numbers and booleans", input.Quote(name))
		default:
			options[name] = strings.TrimSpace(fmt.Sprint(value))
		}
	}
	return options, nil
}
