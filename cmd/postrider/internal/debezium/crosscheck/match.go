package crosscheck

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/broker/kafka"
)

// matcher pairs records by their topic and their header "id". Several tables may use the same id,
// so a record that differs is only remembered, and a later one may still match.
type matcher struct {
	broker     *kafka.Broker
	partitions map[string]int // by topic; 0 until known
	all        []*expected
	open       map[[2]string][]*expected // without an equal record so far
	window     Window
}

type expected struct {
	kafka.Record
	Difference Difference
	same       bool
	reordered  bool
}

func newMatcher(broker *kafka.Broker) *matcher {
	return &matcher{broker: broker, partitions: map[string]int{}, open: map[[2]string][]*expected{}}
}

func (m *matcher) expect(event string, r kafka.Record) {
	e, key := &expected{Record: r, Difference: Difference{Event: event, Topic: r.Topic}}, [2]string{r.Topic, idOf(r.Headers)}
	m.all, m.open[key], m.partitions[r.Topic] = append(m.all, e), append(m.open[key], e), 0
}

// idOf undoes the header converter, so that records are paired even if that is what differs.
func idOf(headers []kafka.Header) string {
	i := slices.IndexFunc(headers, func(h kafka.Header) bool { return h.Name == "id" })
	if i < 0 {
		return ""
	}
	id := string(headers[i].Value)
	if _, payload, wrapped := strings.Cut(id, `},"payload":`); wrapped {
		id = strings.TrimSuffix(payload, "}")
	}
	return strings.Trim(id, `"`)
}

func (m *matcher) done() bool { return len(m.open) == 0 }

// paired reports whether each event has a record, equal or not.
func (m *matcher) paired() bool {
	return !slices.ContainsFunc(m.all, func(e *expected) bool { return !e.same && e.Difference.Part == "" })
}

func (m *matcher) see(r *kgo.Record) {
	var headers []kafka.Header
	for _, h := range r.Headers {
		if !strings.HasPrefix(h.Key, "__debezium.") { // they name the connector and its run
			headers = append(headers, kafka.Header{Name: h.Key, Value: h.Value})
		}
	}
	key := [2]string{r.Topic, idOf(headers)}
	for i, e := range m.open[key] {
		d := &e.Difference
		d.Partition, d.Offset = r.Partition, r.Offset
		if d.Part, d.Ours, d.Theirs = m.differ(&e.Record, r, headers); d.Part == "" {
			e.same, e.reordered = true, !bytes.Equal(e.Value, r.Value)
			m.window.add(r, e.Time.IsZero())
			if m.open[key] = slices.Delete(m.open[key], i, i+1); len(m.open[key]) == 0 {
				delete(m.open, key)
			}
			return
		}
	}
}

func (m *matcher) result() (r Result) {
	r.Window = m.window
	for _, e := range m.all {
		switch {
		case e.same:
			if r.Same++; e.reordered {
				r.Reordered++
			}
		case e.Difference.Part != "":
			r.Different = append(r.Different, e.Difference)
		default:
			r.Missing = append(r.Missing, e.Difference)
		}
	}
	return r
}

// differ returns the first part that differs, or "".
func (m *matcher) differ(want *kafka.Record, got *kgo.Record, headers []kafka.Header) (part, ours, theirs string) {
	if !equal(want.Key, got.Key) {
		return excerpts("key", want.Key, got.Key)
	}
	if !equal(want.Value, got.Value) && !sameButForOrder(want.Value, got.Value) {
		return excerpts("value", want.Value, got.Value)
	}
	a, b := byName(want.Headers), byName(headers)
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(a)), slices.Sorted(maps.Keys(b))) {
		if len(a[name]) != len(b[name]) {
			return fmt.Sprintf("number of headers %q", name), fmt.Sprint(len(a[name])), fmt.Sprint(len(b[name]))
		}
		for i := range a[name] {
			if !equal(a[name][i], b[name][i]) {
				return excerpts(fmt.Sprintf("header %q", name), a[name][i], b[name][i])
			}
		}
	}
	if partition, fixed := m.broker.PartitionOf(want, m.partitions[got.Topic]); fixed && partition != int(got.Partition) {
		return "partition", fmt.Sprint(partition), fmt.Sprint(got.Partition)
	}
	if byProducer := got.Attrs.TimestampType() == 0; byProducer && !want.Time.IsZero() && !want.Time.Equal(got.Timestamp) {
		return "timestamp", want.Time.UTC().String(), got.Timestamp.UTC().String()
	}
	return "", "", ""
}

func equal(a, b []byte) bool { return (a == nil) == (b == nil) && bytes.Equal(a, b) }

func byName(headers []kafka.Header) map[string][][]byte {
	values := map[string][][]byte{}
	for _, h := range headers {
		values[h.Name] = append(values[h.Name], h.Value)
	}
	return values
}

func commonPrefix(a, b []byte) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// sameButForOrder reports whether two JSON objects have the same bytes and the same content, and
// begin to differ only after an array of objects has begun.
func sameButForOrder(a, b []byte) bool {
	var x, y map[string]any
	if !bytes.Contains(a[:commonPrefix(a, b)], []byte("[{")) || json.Unmarshal(a, &x) != nil || json.Unmarshal(b, &y) != nil {
		return false
	}
	delete(x, "schema") // it lists the members in their order
	delete(y, "schema")
	return reflect.DeepEqual(x, y) && slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// excerpts quotes the bytes around the first difference.
func excerpts(name string, a, b []byte) (part, ours, theirs string) {
	const before, length = 30, 80
	at := commonPrefix(a, b)
	quote := func(text []byte) string {
		if text == nil {
			return "null"
		}
		text = text[max(0, at-before):]
		return fmt.Sprintf("%#q", text[:min(len(text), length)])
	}
	return fmt.Sprintf("%s, from byte %d", name, at), quote(a), quote(b)
}
