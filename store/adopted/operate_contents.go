package adopted

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/store/adopted/internal/query"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/xslices"
)

type contentsByRef = map[operate.Ref]operate.Content

func (o *operated) Contents(ctx context.Context, refs []operate.Ref) (contentsByRef, error) {
	return o.contents(ctx, refs, func(ref operate.Ref) bool { return ref.State == operate.Dead })
}

func (d *deleting) Contents(ctx context.Context, refs []operate.Ref) (contentsByRef, error) {
	return d.contents(ctx, refs, isCopy)
}

// contents reads the copies from Postrider's tables, and the other events from the adopted one.
func (o *operated) contents(ctx context.Context, refs []operate.Ref, copied func(operate.Ref) bool) (contentsByRef, error) {
	found, err := o.rowContents(ctx, slices.DeleteFunc(slices.Clone(refs), copied))
	if err != nil {
		return nil, o.pool.Wrap("read", err)
	}
	copies, err := o.copiedContents(ctx, slices.DeleteFunc(slices.Clone(refs), func(ref operate.Ref) bool { return !copied(ref) }))
	maps.Copy(found, copies)
	return found, err
}

func (o *operated) rowContents(ctx context.Context, refs []operate.Ref) (contentsByRef, error) {
	found := contentsByRef{}
	if len(refs) == 0 {
		return found, nil
	}
	for _, ref := range refs {
		o.table.ID.Parse(ref.Spelled) // another process may have listed the row
	}
	st := o.table.Dialect.NewStmt()
	st.Add("SELECT ", o.reader.Columns("''", query.Everything), " FROM ", o.table.Name, " t WHERE ", o.table.ID.Among(st, relayRefs(refs)))
	rows, err := sqldialect.Collect(ctx, o.ours.DB, st.String(), st.Args, func(scan func(...any) error) (query.Row, error) {
		row, _, err := o.reader.Scan(time.Time{}, query.Everything, scan)
		return row, err
	})
	for _, row := range rows {
		c := operate.Content{ContentType: row.ContentType, Payload: row.Payload, SchemaVersion: row.SchemaVersion, SubjectVersion: row.SubjectVersion}
		if row.Headers != nil {
			c.Headers, _ = json.Marshal(row.Headers) // texts cannot fail
		}
		for _, ref := range refs {
			if ref.ID == row.ID && (o.table.ID.Created == nil || ref.Created == row.Created.UnixMicro()) {
				found[ref] = c
			}
		}
	}
	return found, err
}

func (o *operated) copiedContents(ctx context.Context, refs []operate.Ref) (contentsByRef, error) {
	found := contentsByRef{}
	if len(refs) == 0 {
		return found, nil
	}
	copies, err := o.ours.Copies().Contents(ctx, xslices.Map(refs, unmarked))
	for _, ref := range refs {
		if c, ok := copies[unmarked(ref)]; ok {
			c.Headers = originalHeaders(c.Headers)
			found[ref] = c
		}
	}
	return found, err
}

// originalHeaders leaves out the headers that only copies have.
func originalHeaders(stored json.RawMessage) json.RawMessage {
	headers, _ := limits.AllHeaders(stored, limits.NullAsAbsent)
	if headers[operate.RowHeader] == "" {
		return stored
	}
	delete(headers, operate.RowHeader)
	delete(headers, operate.IdentityHeader)
	if len(headers) == 0 {
		return nil
	}
	text, _ := json.Marshal(headers) // texts cannot fail
	return text
}
