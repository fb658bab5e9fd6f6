package sqlops

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/outbox"
)

// requeue copies locked rows of a table into the outbox, in the order of refs. An event
// that was cancelled before it fell due keeps its schedule.
func (o ownTables) requeue(ctx context.Context, tx *sql.Tx, op operate.Operation, source rowSet, refs []operate.Ref) (copied int64, err error) {
	table, _ := home(refs[0].State)
	columns := carried + ", available_at, generation"
	values := append(strings.Split(carried, ", "), "CASE WHEN available_at > "+o.sql().Now+" THEN available_at END", "generation + 1")
	values[slices.Index(values, "topic")] = o.sentTopic(op, refs...)
	if o.firstInRow() {
		at, row := o.handedOn(refs[0].State)
		columns, values = columns+", "+firstColumns, append(values, at, row)
	} else if err := o.keepFirstApart(ctx, tx, op, table, refs); err != nil {
		return 0, err
	}
	insert := "INSERT INTO {{outbox}} (" + columns + ") "
	from := " FROM " + source.from + source.where
	if !o.sql().InsertSelectBlocks {
		return o.exec(ctx, tx, insert+"SELECT "+strings.Join(values, ", ")+from+" ORDER BY "+positionAmong(refs))
	}
	rows, err := o.literalRows(ctx, tx, table, refs[0].State, values, from)
	if err != nil {
		return 0, err
	}
	positions := make(map[operate.Ref]int, len(refs))
	for i, ref := range refs {
		positions[primaryKey(ref)] = i
	}
	slices.SortFunc(rows, func(a, b literalRow) int { return cmp.Compare(positions[a.key], positions[b.key]) })
	head, _, err := o.on(tx).Render(insert+"VALUES ", nil)
	if err != nil {
		return 0, err
	}
	for _, some := range sqldialect.MySQLChunks(rows, func(row literalRow) int { return len(row.text) }) {
		texts := make([]string, len(some))
		for i, row := range some {
			texts[i] = row.text
		}
		n, err := sqldialect.Affected(tx.ExecContext(ctx, head+strings.Join(texts, ", ")))
		if err != nil {
			return 0, err
		}
		copied += n
	}
	return copied, nil
}

// positionAmong is an expression that sorts rows into the order of refs.
func positionAmong(refs []operate.Ref) string {
	if slices.IsSortedFunc(refs, byID) && len(slices.CompactFunc(slices.Clone(refs), sameID)) == len(refs) {
		return "id"
	}
	var cases strings.Builder
	for i, r := range refs { // ids repeat after a restore, and among the copies of an adopted table
		fmt.Fprintf(&cases, " WHEN id = %d AND event_id = '%s' THEN %d", r.ID.Int(), r.EventID, i)
	}
	return "CASE" + cases.String() + " END, id"
}

func sameID(a, b operate.Ref) bool { return a.ID == b.ID }

// literalBytes is the most of a value that passes through the client, so that a batch takes few
// statements. The server copies a longer one by a subquery, which costs more.
const literalBytes = 1000

// literalRow is a rendered list for VALUES, with the primaryKey of the row that it copies.
type literalRow struct {
	key  operate.Ref
	text string
}

// primaryKey returns the parts of a reference that tell the rows of the history or the dead letters apart.
func primaryKey(r operate.Ref) operate.Ref {
	return operate.Ref{ID: r.ID, EventID: r.EventID, Generation: r.Generation, At: r.At}
}

// literalRows reads values from MySQL, in any order. Texts go in hexadecimal, so they stay what they
// are, whatever the session's character set.
func (o ownTables) literalRows(ctx context.Context, tx *sql.Tx, table string, state operate.State, values []string, from string) (rows []literalRow, err error) {
	const long = "long"
	_, at := home(state)
	columns := []string{"id", "event_id", "generation", o.micros(at)}
	for _, value := range values {
		if slices.Contains([]string{"payload", "headers", "type", "content_type"}, value) {
			value = fmt.Sprintf("IF(LENGTH(%[1]s) > %[2]d, '%[3]s', HEX(CAST(%[1]s AS BINARY)))", value, literalBytes, long)
		} else {
			value = "HEX(CAST(" + value + " AS BINARY))"
		}
		columns = append(columns, value)
	}
	err = o.query(ctx, tx, "SELECT "+strings.Join(columns, ", ")+from, nil, func(scan sqldialect.Scan) (err error) {
		var id int64
		var event string
		var arrived time.Time
		ref, texts := operate.Ref{State: state}, make([]sql.NullString, len(values))
		fields := []any{&id, &event, &ref.Generation, instant{&arrived}}
		for i := range texts {
			fields = append(fields, &texts[i])
		}
		if err = scan(fields...); err == nil {
			ref.ID, ref.At = storeapi.IntID(id), arrived.UnixMicro()
			ref.EventID, err = outbox.ParseID(event)
		}
		literals := make([]string, len(values))
		for i := 0; i < len(texts) && err == nil; i++ {
			switch text := texts[i]; {
			case !text.Valid:
				literals[i] = "NULL"
			case text.String == long:
				literals[i], _, err = o.on(tx).Render("(SELECT "+values[i]+" FROM "+table+" WHERE "+o.among(ref)+")", nil)
			case i == 1 || values[i] == "key" || values[i] == "payload": // like the topic, they are bytes
				literals[i] = "x'" + text.String + "'"
			default:
				literals[i] = "_utf8mb4 x'" + text.String + "'"
			}
		}
		rows = append(rows, literalRow{primaryKey(ref), "(" + strings.Join(literals, ", ") + ")"})
		return err
	})
	return rows, err
}

// sentTopic is the expression for the topics under which rows return to the outbox.
func (o ownTables) sentTopic(op operate.Operation, refs ...operate.Ref) string {
	var cases strings.Builder
	for _, r := range refs {
		if topic := op.TopicOf(r); topic != "" {
			// In hexadecimal, no topic can pass for a placeholder or a table's token.
			fmt.Fprintf(&cases, " WHEN %s THEN "+textFromHex[o.Dialect], o.among(r), topic)
		}
	}
	if cases.Len() == 0 {
		return "topic"
	}
	return "CASE" + cases.String() + " ELSE topic END"
}

var textFromHex = map[outbox.Dialect]string{
	outbox.Postgres: "convert_from(decode('%x', 'hex'), 'UTF8')",
	outbox.MySQL:    "_utf8mb4 x'%x'",
	outbox.SQLite:   "CAST(x'%x' AS TEXT)",
}
