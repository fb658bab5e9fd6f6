package adopted

import (
	"context"
	"database/sql"
	"strconv"

	"github.com/postrider/postrider/internal/sqldialect"
	"github.com/postrider/postrider/relay"
)

const (
	// loadBytes bounds what one query for payloads reads, by their guessed sizes.
	loadBytes = 4 << 20
	// loadSlack times loadBytes bounds it by their true sizes: a guess may be that of a
	// compressed value.
	loadSlack = 8
	// rowOverhead is what a row costs beside its payload.
	rowOverhead = 256
)

// load reads the payloads that are not here yet, until they have the given size
// together, and returns the rows up to there: at least one.
func (sh *shape) load(ctx context.Context, q querier, rows []found, bytes int64) ([]found, error) {
	var used int64
	for i := range rows {
		if rows[i].size > 0 {
			// A row that seems not to fit is asked for too: it may exceed the limit of a row,
			// and then it takes no room.
			missing, err := sh.loadNext(ctx, q, rows[i:], max(bytes-used, 1), i == 0)
			if err != nil {
				return nil, err
			}
			if missing {
				// Too large for the rest of the room. Or settled or removed meanwhile, and
				// perhaps what follows it too: the next fetch sees the table as it is.
				return rows[:i], nil
			}
		}
		used += int64(len(rows[i].Payload)) + rowOverhead
		if i > 0 && used > bytes {
			return rows[:i], nil
		}
	}
	return rows, nil
}

// loadNext reads the payload of the first of the rows, and those of the next ones along
// with it. It reports whether the first is missing: gone, or larger than the room, which
// overdraw allows it to be.
func (sh *shape) loadNext(ctx context.Context, q querier, rows []found, room int64, overdraw bool) (missing bool, err error) {
	var batch []*found
	var sum int64
	for i := range rows {
		if sum += rows[i].size; len(batch) > 0 && sum > min(room, loadBytes) {
			break
		}
		if rows[i].size > 0 {
			batch = append(batch, &rows[i])
		}
	}
	most := relay.LimitsOf(ctx).RowBytes
	if !overdraw {
		most = min(most, room)
	}
	if len(batch) > 1 {
		err = sh.loadAll(ctx, q, batch, min(most, loadSlack*loadBytes/int64(len(batch))))
	}
	if err == nil && rows[0].size > 0 {
		err = sh.loadAll(ctx, q, batch[:1], most)
	}
	return rows[0].size > 0, err
}

// loadAll reads the payloads that have at most the given size. The other rows learn their
// true size, or are unloaded.
func (sh *shape) loadAll(ctx context.Context, q querier, rows []*found, most int64) error {
	wanted := make(map[relay.RowID]*found, len(rows))
	for _, r := range rows {
		wanted[r.ID] = r
	}
	limit := relay.LimitsOf(ctx).RowBytes
	st := sh.selectPayloads(mapped(rows, func(r *found) relay.RowID { return r.ID }), most, limit)
	_, err := sqldialect.Collect(ctx, q, st.String(), st.args, func(scan func(...any) error) (struct{}, error) {
		var raw, guard string
		var length sql.NullInt64
		var payload []byte
		if err := scan(&raw, &guard, &length, &payload); err != nil {
			return struct{}{}, err
		}
		id, _ := sh.id.parse(raw)
		switch r := wanted[id]; {
		case r == nil || r.guard != guard:
		case r.unload(max(length.Int64, int64(len(payload))), limit):
		case length.Int64 > most:
			r.size = length.Int64
		default:
			if r.Payload, r.size = payload, 0; payload == nil {
				r.Payload = []byte{} // its size said that it is not NULL
			}
			if !length.Valid && sh.s.d.inProcess && sh.payload().path { // see hasPayload
				r.Flaw = "its document has nothing at the path of the payload"
			}
			r.seal()
		}
		return struct{}{}, nil
	})
	return err
}

// selectPayloads selects id, guard, the payload's length, and the payload unless it is
// longer than most. limit is that of a row.
func (sh *shape) selectPayloads(ids []relay.RowID, most, limit int64) *stmt {
	d, p, st := sh.s.d, sh.payload(), &stmt{d: sh.s.d}
	id, guard, payload, length := sh.id.raw(), sh.guard(), d.bytes(p.expr, p.kind), p.guess
	from := sh.name + " t WHERE " + sh.id.in(st, ids)
	if !sh.guessed(p) {
		if d.lateral { // OFFSET has a JSON document rendered once only
			from = "(SELECT " + id + " AS id, " + guard + " AS guard, " + payload + " AS payload FROM " + from + " OFFSET 0) p"
			id, guard, payload = "p.id", "p.guard", "p.payload"
		}
		length = sh.measure(p, payload, limit)
	}
	return st.add("SELECT ", id, ", ", guard, ", ", length, ", CASE WHEN ", length, " <= ", strconv.FormatInt(most, 10), " THEN ", payload, " END FROM ", from)
}
