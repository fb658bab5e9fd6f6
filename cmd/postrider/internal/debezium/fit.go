package debezium

// A captured event has the columns that its table and its trigger had when it was written, and the
// routers may describe those of another time. Such an event is rejected, and does not fail for good.
// It therefore holds its key, and goes out when the settings have been corrected.

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connect"
	"github.com/postrider/postrider/relay"
)

func misfit(format string, args ...any) error { return relay.Rejected(fmt.Errorf(format, args...)) }

// isCaptured tells a trigger's event from one that was written directly, and may have any headers.
// Only a trigger repeats the event's id, key or topic in a header.
func isCaptured(e *relay.Event) bool {
	if _, named := e.Headers[capture.SourceHeader]; !named {
		return false
	}
	for name, value := range e.Headers {
		if name != capture.SourceHeader && value != "" && (value == e.Key || value == e.Topic || strings.EqualFold(value, e.Identity)) {
			return true
		}
	}
	return false
}

// firstTakes returns the test for whether the first router is meant for a table that no router lists.
// Among several routers it is not if the table is no longer captured under that name, or if another
// router lists a table that is not captured. Both are the traces of a renamed table.
func firstTakes(routers []config.Debezium) func(table string) bool {
	if len(routers) < 2 || len(routers[0].Inputs().Capture) == 0 {
		return func(string) bool { return true }
	}
	captured := map[string]bool{}
	for _, c := range routers[0].Inputs().Capture {
		if c.Table == "" && c.Payload != "" { // an entry for a pattern can capture any table
			return func(string) bool { return true }
		}
		captured[c.Table] = true
	}
	stale := slices.ContainsFunc(routers[1:], func(r config.Debezium) bool {
		return slices.ContainsFunc(r.Tables, func(table string) bool { return !captured[table] })
	})
	return func(table string) bool { return captured[table] && !stale }
}

func errNoRouter(table string) error {
	return misfit("no router lists table %s: add it to the tables of its router", table)
}

// routerOf returns the router of an event, and the event with the present names of its columns.
func (enc *Encoder) routerOf(e *relay.Event) (*Router, *relay.Event, error) {
	table := e.Headers[capture.SourceHeader]
	r, listed := enc.byTable[table]
	if !listed {
		r = enc.first
	}
	if e = r.withPresentNames(e); !isCaptured(e) {
		return r, e, nil
	}
	if !listed && !enc.takesOthers(table) {
		return nil, nil, errNoRouter(table)
	}
	return r, e, r.checkEvent(e, table)
}

func (r *Router) withPresentNames(e *relay.Event) *relay.Event {
	for former, present := range r.settings.Renamed {
		if value, ok := e.Headers[former]; ok {
			renamed := *e
			renamed.Headers = maps.Clone(e.Headers)
			delete(renamed.Headers, former)
			if _, both := e.Headers[present]; !both {
				renamed.Headers[present] = value
			}
			e = &renamed
		}
	}
	return e
}

// checkEvent refuses a captured event that would get a stray header, a null one, or bytes in place of a text.
func (r *Router) checkEvent(e *relay.Event, table string) error {
	c, known := r.captures[table]
	for name := range e.Headers {
		if _, isColumn := r.settings.Columns[name]; isColumn || name == capture.SourceHeader || slices.Contains(r.settings.Inputs().Headers, name) {
			continue
		}
		if !slices.Contains(c.Headers, name) && (known || !r.anyCopies(name)) {
			return misfit("the event has column %q of table %s, and its router does not: list it under renamed, or under columns if it was dropped", name, table)
		}
	}
	if e.Payload != nil && e.ContentType == "application/octet-stream" && !r.payload.Binary() {
		return misfit("column %q of table %s holds bytes: correct its type under columns", r.payload.name, table)
	}
	for _, column := range r.used {
		if _, present := e.Headers[column.name]; known && !present && !copies(c, column.name) {
			return errNotCopied(table, column.name)
		}
	}
	return nil
}

func (r *Router) anyCopies(header string) bool {
	return slices.ContainsFunc(r.settings.Inputs().Capture, func(c config.Capture) bool { return slices.Contains(c.Headers, header) })
}

func copies(c config.Capture, column string) bool {
	return column == c.ID || column == c.Topic || column == c.Key || column == c.Payload || slices.Contains(c.Headers, column)
}

func errNotCopied(table, column string) error {
	return misfit("the router uses column %q of table %s, which capture does not copy: use the same columns in both settings", column, table)
}

// Check returns an error if the routers do not fit the events that a table's trigger would write.
func (enc *Encoder) Check(c config.Capture, columns map[string]*capture.Column) error {
	r, listed := enc.byTable[c.Table]
	if !listed {
		if r = enc.first; !enc.takesOthers(c.Table) {
			return errNoRouter(c.Table)
		}
		if len(r.settings.Tables) > 0 && len(r.captures) > 1 { // its events may go to another broker
			return nil
		}
	}
	for _, column := range r.used {
		if !copies(c, column.name) {
			return errNotCopied(c.Table, column.name)
		}
		if actual := columns[column.name]; actual != nil && actual.Binary() != column.Binary() {
			return fmt.Errorf("column %q of table %s has the type %s: correct its type under columns", column.name, c.Table, actual.Type)
		}
	}
	return nil
}

// holds reports whether an integer type has room for n, whose column may have been widened.
func holds(t connect.Type, n int64) bool {
	switch t {
	case connect.Int8:
		return n == int64(int8(n))
	case connect.Int16:
		return n == int64(int16(n))
	case connect.Int32:
		return n == int64(int32(n))
	default:
		return true
	}
}
