package erase

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/postrider/postrider/relay"
)

// MaxKeys bounds the memory of one erasure.
const MaxKeys = 100_000

// maxLineBytes bounds the memory of one record, whose cells are read all at once.
const maxLineBytes = 64 << 10

// Key is a key of one topic, or of any topic if Topic is empty.
type Key struct{ Topic, Key string }

// Keys is a set of keys that remembers their order. The zero value is empty.
type Keys struct {
	// AnyTopic permits the topic *, and selects a consumer's events whose topic is unknown.
	AnyTopic bool
	// KeepTopics matches the topics of a consumer in which the keys mean something else.
	KeepTopics []string

	list   []Key
	topics map[string][]string // by key
	has    map[Key]bool
}

// Len returns the number of different pairs.
func (k *Keys) Len() int { return len(k.list) }

// Add adds a pair, unless the set has it.
func (k *Keys) Add(topic, key string) error {
	switch {
	case topic == "" || key == "":
		return relay.Hint(errors.New("a topic or a key is missing"), "give a topic and a key for each, separated by a comma in a file")
	case topic == "*" && k.AnyTopic:
		topic = ""
	case strings.Contains(topic, "*"):
		return relay.Hint(fmt.Errorf("the same key can mean somebody else in another topic than %q", topic), "name the topic, or give * and --any-topic")
	}
	pair := Key{topic, key}
	switch {
	case k.has[pair]:
		return nil
	case len(k.list) == MaxKeys:
		return relay.Hint(fmt.Errorf("more than %d keys", MaxKeys), "split the file")
	case k.has == nil:
		k.has, k.topics = map[Key]bool{}, map[string][]string{}
	}
	k.has[pair], k.topics[key], k.list = true, append(k.topics[key], topic), append(k.list, pair)
	return nil
}

// AddCSV adds the pairs of a file. A header with the columns topic and key may precede them.
func (k *Keys) AddCSV(text []byte) error {
	if err := checkLineLengths(text); err != nil {
		return err
	}
	r := csv.NewReader(bytes.NewReader(text))
	r.FieldsPerRecord, r.ReuseRecord = -1, true
	layout := columns{topic: 0, key: 1}
	for first := true; ; first = false {
		start := r.InputOffset()
		cells, err := r.Read()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if first {
			if named, ok := header(cells); ok {
				layout = named
				continue
			}
		}
		rec := record{reader: r, cells: cells, raw: bytes.TrimLeft(text[start:r.InputOffset()], "\r\n")}
		if err := k.addRecord(rec, layout); err != nil {
			line, _ := r.FieldPos(0)
			return relay.Hint(fmt.Errorf("line %d: %w", line, err), relay.HintOf(err))
		}
	}
}

func checkLineLengths(text []byte) error {
	number := 0
	for line := range bytes.Lines(text) {
		if number++; len(line) > maxLineBytes {
			return fmt.Errorf("line %d: longer than %d bytes", number, maxLineBytes)
		}
	}
	return nil
}

// columns says where a record has its pair.
type columns struct {
	topic, key int
	named      bool // by a header, which also explains any further columns
}

func header(cells []string) (columns, bool) {
	find := func(name string) int {
		return slices.IndexFunc(cells, func(cell string) bool { return strings.EqualFold(strings.TrimSpace(cell), name) })
	}
	c := columns{topic: find("topic"), key: find("key"), named: true}
	return c, c.topic >= 0 && c.key >= 0
}

func (k *Keys) addRecord(rec record, layout columns) error {
	topic, topicErr := rec.cell(layout.topic)
	key, keyErr := rec.cell(layout.key)
	if err := cmp.Or(topicErr, keyErr); err != nil {
		return err
	}
	if further := rec.cells[min(2, len(rec.cells)):]; !layout.named && strings.Join(further, "") != "" {
		return relay.Hint(errors.New("more than a topic and a key"), "begin the file with a header that names the columns topic and key")
	}
	return k.Add(topic, key)
}

// record is the one that a reader has just read.
type record struct {
	reader *csv.Reader
	cells  []string
	raw    []byte
}

// cell returns "" for a missing cell. It refuses white space that is most likely no part of the value.
func (r record) cell(i int) (string, error) {
	if i >= len(r.cells) {
		return "", nil
	}
	if text := r.cells[i]; text == strings.TrimSpace(text) || r.isQuoted(i) {
		return text, nil
	}
	return "", relay.Hint(fmt.Errorf("white space around cell %d", i+1), "remove it, or put the cell in double quotes if it is a part of the value")
}

func (r record) isQuoted(i int) bool {
	firstLine, _ := r.reader.FieldPos(0)
	line, column := r.reader.FieldPos(i)
	return bytes.Split(r.raw, []byte("\n"))[line-firstLine][column-1] == '"'
}
