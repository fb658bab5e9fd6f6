package adopt

import (
	"context"
	"database/sql"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// Neighbour is another table of the same schema.
type Neighbour struct {
	Name    string
	Columns []Column
	Child   bool  // it has a foreign key to the table
	Parent  bool  // the table has a foreign key to it
	Rows    []Row // the positions in its first rows, if it may hold a cursor
}

// neighbours are the other tables of a schema.
type neighbours []Neighbour

func (all neighbours) find(name string) *Neighbour {
	if i := slices.IndexFunc(all, func(n Neighbour) bool { return n.Name == name }); i >= 0 {
		return &all[i]
	}
	return nil
}

// isOwn reports whether Postrider made the table of that name.
func (all neighbours) isOwn(name string) bool {
	return slices.ContainsFunc(all, func(n Neighbour) bool {
		prefix, ok := strings.CutSuffix(n.Name, "_lane")
		return ok && all.find(prefix+"_hold") != nil && (name == prefix || strings.HasPrefix(name, prefix+"_"))
	})
}

var (
	cursorWords   = names("offset offsets cursor cursors checkpoint checkpoints position positions progress bookmark bookmarks watermark watermarks tracker tracking")
	positionWords = names("offset cursor checkpoint position watermark")
	relayWords    = names("outbox relay publisher dispatcher forwarder poller consumer consumers subscription subscriptions subscriber projection projections")
	eventWords    = names("event events message messages outbox")
)

func (t *Table) readNeighbours(ctx context.Context, db *sql.DB) error {
	queries, err := sqldialect.Pick(catalogs, t.Dialect)
	if err != nil {
		return err
	}
	t.Neighbours = nil
	args := []any{t.Schema, t.Name}
	var table string
	var c Column
	err = sqldialect.ForEachRow(ctx, db, queries.neighbours, args, []any{&table, &c.Name, &c.Type}, func() {
		if len(t.Neighbours) == 0 || t.Neighbours[len(t.Neighbours)-1].Name != table {
			t.Neighbours = append(t.Neighbours, Neighbour{Name: table})
		}
		c.kind = queries.kindOf(c.Column)
		n := &t.Neighbours[len(t.Neighbours)-1]
		n.Columns = append(n.Columns, c)
	})
	if err != nil {
		return err
	}
	var child, parent string
	return sqldialect.ForEachRow(ctx, db, queries.references, args, []any{&child, &parent}, func() {
		if n := t.Neighbours.find(child); n != nil {
			n.Child = true
		}
		if n := t.Neighbours.find(parent); n != nil {
			n.Parent = true
		}
	})
}

// namedAfter reports whether the neighbour's name contains the table's.
func (n *Neighbour) namedAfter(t *Table) bool {
	return strings.Contains(plain(n.Name), strings.TrimSuffix(plain(t.Name), "s"))
}

// positions are the columns that may say how far a reader has come.
func (n *Neighbour) positions() (columns []*Column) {
	for i := range n.Columns {
		c := &n.Columns[i]
		w := split(c.Name)
		last := w.has(names("last latest next max")) && w.has(sentWords, eventWords, names("id seq sequence read seen"))
		if c.kind != kindJSON && c.kind != kindBytes && !w.has(payloadWords, errorWords) && (last || w.has(positionWords)) {
			columns = append(columns, c)
		}
	}
	return columns
}

func (n *Neighbour) hasColumn(test func(words) bool) bool {
	return slices.ContainsFunc(n.Columns, func(c Column) bool { return test(split(c.Name)) })
}

func (n *Neighbour) hasPayload() bool {
	return n.hasColumn(func(w words) bool { return w.without(fillers).only(payloadWords) })
}

// progressKeepers are the neighbours that could record which rows were sent: tables of cursors,
// and tables with a row for each delivery.
func (t *Table) progressKeepers() (keepers []*Neighbour) {
	for i := range t.Neighbours {
		n := &t.Neighbours[i]
		w := split(n.Name)
		related := n.namedAfter(t) || w.has(relayWords)
		// A position in a business table, such as that of an item in a list, is no cursor.
		lastEvent := n.hasColumn(func(c words) bool {
			return c.has(names("last")) && (c.has(sentWords, positionWords) || c.has(eventWords, names("seq sequence")) && len(n.Columns) <= 5 || c.only(names("last id")))
		})
		cursor := w.has(cursorWords) && (related || w.without(fillers).only(cursorWords, names("store")) || len(n.positions()) > 0) ||
			len(n.positions()) > 0 && related || lastEvent
		deliveries := (related || w.has(eventWords)) && (w.has(sentWords, sendWords, statusWords, names("deliveries receipts acks publications")) ||
			n.hasColumn(func(c words) bool { return c.has(sentWords, statusWords) })) &&
			n.hasColumn(func(c words) bool { return c.has(eventWords) && c.has(names("id")) })
		if !t.Neighbours.isOwn(n.Name) && (n.Child || (cursor || deliveries) && !n.hasPayload() && !w.has(names("inbox received"))) {
			keepers = append(keepers, n)
		}
	}
	return keepers
}

// payloadKeeper returns a neighbour that holds the events to which the table refers, or nil.
func (t *Table) payloadKeeper() *Neighbour {
	for i := range t.Neighbours {
		n := &t.Neighbours[i]
		refers := t.columnLike(strings.TrimSuffix(plain(n.Name), "s")+"id") != nil
		linked := n.Parent || n.Child || refers || n.namedAfter(t) && split(n.Name).has(payloadWords)
		if linked && !t.Neighbours.isOwn(n.Name) && n.hasPayload() && split(n.Name).has(eventWords, payloadWords, names("payloads bodies")) {
			return n
		}
	}
	return nil
}

// watermillOffsets returns the table in which Watermill's subscribers keep their offsets, or nil.
func (t *Table) watermillOffsets() *Neighbour {
	topic, ok := strings.CutPrefix(t.Name, "watermill_")
	if !ok {
		return nil
	}
	return t.Neighbours.find("watermill_offsets_" + topic)
}

// referenceTo returns the neighbour's column that holds ids of the table, or "".
func (n *Neighbour) referenceTo(t *Table) string {
	id := t.column(first(t.primary()))
	for _, c := range n.Columns {
		if w := split(c.Name); id != nil && c.kind == id.kind && w.has(eventWords) && w.has(names("id")) {
			return c.Name
		}
	}
	return ""
}
