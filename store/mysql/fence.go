package mysql

import (
	"context"
	"fmt"

	"github.com/postrider/postrider/internal/sql/mysqlserver"
	"github.com/postrider/postrider/internal/sql/schema"
	"github.com/postrider/postrider/internal/sql/sqlcode"
	"github.com/postrider/postrider/internal/storeapi"
	"github.com/postrider/postrider/store/internal/branches"
)

// The version fence (package schema) stands while the outbox has a record of branches. A change of a
// record locks the version table's rows until its commit, so it sees all earlier changes. A split
// needs no such lock, because its own record cannot be removed meanwhile.

// queryReadFence returns the version and schema.Raised. Locks: none.
const queryReadFence = "\nSELECT " + schema.Version + ", " + schema.Raised + " FROM {{version}}"

// queryOtherRecords says whether another topic has a record. As part of a DELETE, it would lock them.
//
// Index: the primary key. Locks: none.
//
// topics.
const queryOtherRecords = "\nSELECT EXISTS (SELECT 1 FROM {{control}} WHERE kind = '" + storeapi.ControlBranches + "' AND name NOT IN (?))"

const (
	queryLockFence  = "\nSELECT " + schema.Fences + ", " + schema.Raised + " FROM {{version}} FOR UPDATE"
	queryRaiseFence = "\n" + schema.DeleteReplaced + ";\nINSERT IGNORE " + schema.IntoFence
)

// findFence adds the statements that write the fence, if it is missing.
func (sp *splitter) findFence(writes *[]statement) statement {
	return statement{sp.db.sql.readFence, func(v row) error {
		if integer(v[1]) > 0 {
			return nil
		}
		*writes = append(*writes, statement{text: "\n" + sp.fenceProbes()}, statement{text: sp.db.cfg.expand(queryRaiseFence)})
		return schema.CheckBranches(int(integer(v[0])))
	}}
}

// fenceProbes returns statements that change nothing, and fail unless the user may write the fence.
func (sp *splitter) fenceProbes() string {
	return fmt.Sprintf(probes["INSERT"]+";\n"+probes["DELETE"], sp.db.cfg.expand("{{version}}"), "version")
}

// moveFence comes before the change of some records. A user who may not remove the fence
// leaves it, so that plain routes keep working.
func (sp *splitter) moveFence(ctx context.Context, c *conn, dropped []string, branched bool) error {
	x := sp.db.cfg.expand
	err := c.query(ctx, sp.fenceProbes())
	switch denied := mysqlserver.Kind(err) == sqlcode.Denied; {
	case denied && branched:
		return schema.FenceDenied(x("{{version}}"))
	case denied:
		return nil
	case err != nil:
		return err
	}
	var stands, raised, others bool
	var version int
	err = c.queryAll(ctx, "", []statement{
		{sp.db.sql.readFence, func(v row) error { version = int(integer(v[0])); return nil }},
		{x(queryLockFence), func(v row) error { stands, raised = integer(v[0]) > 0, integer(v[1]) > 0; return nil }},
		{bind(x(queryOtherRecords), bytesList(dropped)), func(v row) error { others = integer(v[0]) > 0; return nil }},
	})
	switch {
	case err == nil && branched && !raised:
		if err := schema.CheckBranches(version); err != nil {
			return err
		}
		return c.query(ctx, x(queryRaiseFence))
	case err == nil && !branched && stands && !others:
		return c.query(ctx, x(schema.KeepVersion+";\n"+schema.DeleteFence))
	}
	return err
}

// restoreFence writes the fence again if a record lacks it, as after a restore.
func restoreFence(ctx context.Context, s *Store) error {
	var topic, record string
	err := s.db.run(ctx, work, "\n"+s.db.cfg.expand(schema.Unfenced), func(v row) error {
		topic, record = text(v[0]), text(v[1])
		return nil
	})
	if err != nil {
		return err
	}
	return branches.RestoreFence(ctx, s, topic, record)
}

// CheckBranches returns an error if a migration or a privilege is missing that branches need. It changes nothing.
func (s *Store) CheckBranches(ctx context.Context) error {
	return wrap("check branches", s.splitter.transact(ctx, func(ctx context.Context, c *conn) error {
		err := c.query(ctx, s.splitter.fenceProbes())
		if mysqlserver.Kind(err) == sqlcode.Denied {
			return schema.FenceDenied(s.db.cfg.expand("{{version}}"))
		}
		if err != nil {
			return err
		}
		return c.query(ctx, s.db.cfg.expand("SELECT "+schema.Version+" FROM {{version}}"), func(v row) error {
			return schema.CheckBranches(int(integer(v[0])))
		})
	}))
}
