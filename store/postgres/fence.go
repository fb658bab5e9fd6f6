package postgres

import (
	"context"

	"github.com/postrider/postrider/internal/sql/schema"
	"github.com/postrider/postrider/internal/storeapi"
	"github.com/postrider/postrider/store/internal/branches"
)

// The version fence (package schema) stands while the outbox has a record of branches.
//
// A change that writes a record always runs the insert, and so holds ROW EXCLUSIVE on the version
// table. One that removes a record takes a conflicting lock before it looks for other records. A
// split needs no lock, because its own record cannot be removed meanwhile.
//
// With a pattern, each schema has its own fence: an earlier release checks a schema's version
// before it first reads there.

// queryFence returns the version, the number of fences, schema.Raised, and whether the role may write a fence.
//
// Locks: ACCESS SHARE.
const queryFence = `SELECT ` + schema.Version + `::int, ` + schema.Fences + `, ` + schema.Raised + `,
	coalesce(bool_and(has_table_privilege(tableoid, 'INSERT') AND has_table_privilege(tableoid, 'DELETE')), false) FROM {{version}}`

const (
	queryRaiseFence = `INSERT ` + schema.IntoFence + ` ON CONFLICT DO NOTHING`
	queryLockFence  = `LOCK TABLE {{version}} IN SHARE ROW EXCLUSIVE MODE`
	withoutRecords  = ` AND NOT EXISTS (SELECT FROM {{control}} WHERE kind = '` + storeapi.ControlBranches + `')`
)

// fenceState is the result of queryFence.
type fenceState struct {
	version                  int
	stands, raised, writable bool
}

func (sp *splitter) readFence(then func(fenceState) error) statement {
	return statement{sql: sp.db.sql.fence, row: func(v [][]byte) error {
		return then(fenceState{int(int4Value(v[0])), int8Value(v[1]) > 0, boolValue(v[2]), boolValue(v[3])})
	}}
}

// raiseFence adds the statements that write the fence.
func (sp *splitter) raiseFence(f fenceState, writes *[]statement) error {
	if err := schema.CheckBranches(f.version); err != nil {
		return err
	}
	if !f.writable {
		return schema.FenceDenied(sp.db.cfg.expand("{{version}}"))
	}
	*writes = append(*writes, statement{sql: sp.db.cfg.expand(schema.DeleteReplaced)}, statement{sql: sp.db.cfg.expand(queryRaiseFence)})
	return nil
}

// findFence looks for the fence. If that is missing, it adds the statements that write it.
func (sp *splitter) findFence(writes *[]statement) statement {
	return sp.readFence(func(f fenceState) error {
		if f.raised {
			return nil
		}
		return sp.raiseFence(f, writes)
	})
}

// moveFence adds the statements that must follow the change of a record. A role that may not remove
// the fence leaves it, so that its plain routes keep working.
func (sp *splitter) moveFence(f fenceState, change branches.Change, writes *[]statement) error {
	switch branched := len(change.Set) > 0; {
	case change.Differs || branched && !f.raised:
		return sp.raiseFence(f, writes)
	case !branched && f.stands && f.writable:
		for _, query := range []string{queryLockFence, schema.KeepVersion + withoutRecords, schema.DeleteFence + withoutRecords} {
			*writes = append(*writes, statement{sql: sp.db.cfg.expand(query)})
		}
	}
	return nil
}

// restoreFence writes the fence again if a record lacks it, as after a restore.
func restoreFence(ctx context.Context, s *Store) error {
	var topic, record string
	err := s.db.run(ctx, nil, statement{sql: s.db.cfg.expand(schema.Unfenced), row: func(v [][]byte) error {
		topic, record = string(v[0]), string(v[1])
		return nil
	}})
	if err != nil {
		return err
	}
	return branches.RestoreFence(ctx, s, topic, record)
}

// CheckBranches returns an error if a migration or a privilege is missing that branches need. It changes nothing.
func (s *Store) CheckBranches(ctx context.Context) error {
	var unused []statement
	return wrap("check branches", s.db.run(ctx, nil, s.splitter.readFence(func(f fenceState) error { return s.splitter.raiseFence(f, &unused) })))
}

// CheckBranches is [Store.CheckBranches] for the hub. One tenant's fault must not hold up the others.
func (s *Schemas) CheckBranches(ctx context.Context) error { return s.hub.CheckBranches(ctx) }
