package mysql

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/store/internal/horizon"
)

const (
	// insertLooks is how often one proof looks for a moment without an insert, and lookPause is the
	// time between two looks. Meanwhile the proof has one of the two connections for fetches.
	insertLooks = 32
	lookPause   = time.Millisecond
	// listEvery says which looks also read the process list, which costs more.
	listEvery = 8
	// labelFor is how long after a call of Floors the fetches without floors count as slow.
	labelFor = 10 * time.Second
)

// insertWatch looks for a moment at which no statement can be inserting into the outbox.
//
// The server counts how often the table is open, but does not say by whom. The slow fetches of a
// few relays keep that count above zero for good. So fetches label their statements, and a look
// subtracts those that the process list shows executing before and after it. A user needs no
// privilege to list its own sessions. A fetch that is not listed counts as an insert.
//
// Writers are never recognized by their text or their user: the count comes from the server's table
// cache, which triggers, routines and prepared statements use too. A statement opens all its tables
// before its state says that it executes, and leaves that state before it closes them.
type insertWatch struct {
	schema, table string
	from          string // how a statement opens the outbox
	prefix        string // of a labelled statement
}

func newInsertWatch(c Config) insertWatch {
	from := c.expand("FROM {{outbox}} ")
	sum := sha256.Sum256([]byte(from)) // the process list shows only 100 characters
	return insertWatch{schema: c.Names.Schema, table: c.Names.Table, from: from, prefix: fmt.Sprintf("SELECT /* postrider %x ", sum[:8])}
}

// label makes each SELECT unique, and notes in it how often it opens the outbox. Each text must be
// a single statement.
func (w insertWatch) label(statements []statement) []statement {
	for i, s := range statements {
		if rest, ok := strings.CutPrefix(s.text, "\nSELECT "); ok {
			statements[i].text = fmt.Sprintf("\n%s%d %s */ %s", w.prefix, strings.Count(rest, w.from), rand.Text(), rest)
		}
	}
	return statements
}

// needsLabel reports whether a fetch may be slow enough to keep proofs from succeeding. It is then
// sent as a text, because a prepared statement cannot have a label of its own for each execution.
func (fl *floorer) needsLabel(floors *horizon.Floors) bool {
	asked := fl.askedAt.Load()
	return floors == nil && asked != nil && time.Since(*asked) < labelFor
}

// seesNone reports whether it has seen a moment without an insert.
func (w insertWatch) seesNone(ctx context.Context, c *conn) (bool, error) {
	database := w.schema
	if database == "" {
		if err := c.query(ctx, "SELECT DATABASE()", readOne(&database, text)); err != nil {
			return false, err
		}
	}
	for i := range insertLooks {
		if none, err := w.look(ctx, c, database, i%listEvery == listEvery/2); err != nil || none {
			return none, err
		}
		if !xtime.Sleep(ctx, lookPause) {
			return false, ctx.Err()
		}
	}
	return false, nil
}

// look reports whether only fetches have the outbox open. A server that does not list the table
// proves nothing.
func (w insertWatch) look(ctx context.Context, c *conn, database string, withProcesses bool) (bool, error) {
	listed, open, fetches := false, int64(0), sightings{}
	count := statement{bind(queryInUse, rawSQL("`"+strings.ReplaceAll(database, "`", "``")+"`"), tablePattern(w.table)), func(v row) error {
		if !strings.EqualFold(text(v[1]), w.table) {
			return nil
		}
		n, isNumber := v[2].(int64)
		listed, open = isNumber, open+n
		return nil
	}}
	statements := []statement{count}
	if withProcesses {
		list := statement{queryProcesses, func(v row) error { w.note(fetches, database, v); return nil }}
		statements = []statement{list, list, count, list, list}
	}
	// In a transaction that may write, so that no proxy sends it to a replica.
	err := c.queryAll(ctx, beginWrite, append(statements, statement{text: "COMMIT"}))
	return err == nil && listed && open == fetches.openThroughout(), err
}

// tablePattern returns a quoted LIKE pattern that matches a table's name, and perhaps a few others.
//
// SHOW takes no hexadecimal literal, and the meaning of a backslash depends on sql_mode. So the
// pattern escapes nothing, and has a wildcard for each character that might need it. Capitals become
// wildcards too, because the server compares bytes, and may keep the name in lower case.
func tablePattern(table string) rawSQL {
	return rawSQL("'" + strings.Map(func(r rune) rune {
		switch {
		case 'a' <= r && r <= 'z', '0' <= r && r <= '9':
			return r
		case r < utf8.RuneSelf:
			return '_'
		}
		return '%' // several bytes
	}, table) + "'")
}

// note counts a row of queryProcesses if it is a fetch that has this outbox open.
func (w insertWatch) note(fetches sightings, database string, v row) {
	label, ours := strings.CutPrefix(strings.TrimSpace(text(v[7])), w.prefix)
	state := text(v[6])
	if ours && (w.schema != "" || text(v[3]) == database) && (state == "executing" || state == "Sending data") {
		label, _, _ = strings.Cut(label, " */")
		fetches[fmt.Sprintf("%s %v", label, v[0])]++ // a proxy may run a copy in another session
	}
}

// sightings counts, by label and session, the process lists that showed a statement executing.
type sightings map[string]int

// openThroughout returns how often the statements that were in all lists have the outbox open.
//
// A list does not read a session's state and its statement at the same instant. So there are two on
// each side of the count: the outer ones prove to which statement the states of the inner ones belong.
func (s sightings) openThroughout() (open int64) {
	const lists = 4
	for label, seen := range s {
		number, _, _ := strings.Cut(label, " ")
		if n, err := strconv.ParseInt(number, 10, 64); err == nil && seen == lists {
			open += n
		}
	}
	return open
}
