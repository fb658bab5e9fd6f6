package catalog

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testutil"
)

// event is a row of a history. Without a topic, it is an order.placed of the topic orders.
type event struct {
	topic, typ, key, id  string
	version              int
	contentType, headers string
	payload              string
	tombstone            bool
}

func events(payloads ...string) (all []event) {
	for _, payload := range payloads {
		all = append(all, event{payload: payload})
	}
	return all
}

// history is a [Source] of delivered events, the oldest first.
type history struct {
	events []event
	// rows replaces the number of events in CountDelivered.
	rows int64
	// shrink is the number of bits by which listed sizes are shifted, as those of a compressed column.
	shrink int
	// listed and read count the rows and the payloads that it has returned.
	listed, read int
}

func (h *history) OlderEvents(_ context.Context, state operate.State, last *operate.Ref, except []operate.Kind) (page []operate.Event, more bool, _ error) {
	const pageRows = 5000
	if state != operate.Delivered {
		return nil, false, nil
	}
	next := len(h.events) - 1
	if last != nil {
		next = int(last.ID.Int()) - 1
	}
	for i := next; i >= 0 && len(page) < pageRows; i-- {
		e := h.events[i]
		if e.topic == "" {
			e.topic, e.typ = "orders", "order.placed"
		}
		if e.id == "" {
			e.id = strconv.Itoa(i)
		}
		listed := operate.Event{
			Identity: e.id, Topic: e.topic, Type: e.typ, Key: e.key, SchemaVersion: e.version,
			Bytes: int64(len(e.payload)) >> h.shrink, Ref: operate.Ref{ID: storeapi.IntID(int64(i))},
		}
		if !slices.Contains(except, listed.Kind()) {
			page = append(page, listed)
		}
	}
	h.listed += len(page)
	return page, len(page) == pageRows, nil
}

func (h *history) Contents(_ context.Context, refs []operate.Ref) (map[operate.Ref]operate.Content, error) {
	contents := map[operate.Ref]operate.Content{}
	for _, ref := range refs {
		e := h.events[ref.ID.Int()]
		c := operate.Content{ContentType: e.contentType, Headers: []byte(e.headers)}
		if !e.tombstone {
			c.Payload = []byte(e.payload)
		}
		contents[ref] = c
	}
	h.read += len(refs)
	return contents, nil
}

func (h *history) CountDelivered(context.Context, int) (int64, error) {
	return max(h.rows, int64(len(h.events))), nil
}

func read(t *testing.T, source Source) *Catalog {
	t.Helper()
	c := NewCatalog(Sampled)
	testutil.Must(t, c.Read(t.Context(), source))
	return c
}

func catalogOf(t *testing.T, all []event) *Catalog {
	t.Helper()
	return read(t, &history{events: all})
}

func fileOf(t *testing.T, all []event) []byte {
	t.Helper()
	text, err := catalogOf(t, all).Describe().AsyncAPI()
	testutil.Must(t, err)
	return text
}

// outline lists an entry's fields on one line, with "?" after those that were not always there.
func outline(e Entry) string {
	var parts []string
	fields, _ := e.Fields()
	for _, f := range fields {
		parts = append(parts, f.Path+map[string]string{"no": "?"}[f.Always]+":"+f.Type)
	}
	return strings.Join(parts, ", ")
}

// shown is all that a table says of a catalog.
func shown(c *Catalog) string {
	var text strings.Builder
	d := c.Describe()
	for _, k := range d.Kinds() {
		_, notes := d[k].Fields()
		fmt.Fprintf(&text, "%s: %s: %s %q\n", k, d[k].Summary(), outline(d[k]), notes)
	}
	return text.String() + strings.Join(c.Notes, "\n")
}

// check compares events with the file of earlier ones.
func check(t *testing.T, before, after []event) string {
	t.Helper()
	earlier, err := Parse(fileOf(t, before))
	testutil.Must(t, err)
	findings, _ := catalogOf(t, after).Check(earlier)
	var lines []string
	for _, f := range findings {
		lines = append(lines, fmt.Sprintf("%s: %s", f.Verdict, f.Text))
	}
	return strings.Join(lines, "; ")
}

func contains(t *testing.T, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			t.Errorf("missing %q in:\n%.3000s", want, text)
		}
	}
}
