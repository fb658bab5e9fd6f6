package postgres

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/sql/silence"
	"github.com/postrider/postrider/internal/sql/sqlcode"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/branches"
	"github.com/postrider/postrider/store/internal/horizon"
)

// A split is one transaction of three round trips:
//
//	share the lock of the topic's record ─► replace the rows in one statement ─► commit
//
// A change of the branches locks that record alone, and only then looks for copies. The commit is
// as durable as the server makes an application's, so no crash undoes a split whose copies were sent.
// Neither locks anything that an insert waits for.

// splitCopies bounds the copies of one transaction.
const splitCopies = 20000

// splitSettings keep the sort of the copies in memory.
var splitSettings = append(slices.Clip(settleSettings), setting{"work_mem", "32MB"})

// errFloorsRevoked makes a split begin again without floors.
var errFloorsRevoked = errors.New("the floors no longer hold")

// splitter replaces events by their copies, and keeps the records of branches.
type splitter struct {
	db       *client
	policies *policyChecker
	fetcher  *fetcher
	ofTenant bool
}

// Split implements relay.Splitter.
func (s *Store) Split(ctx context.Context, split relay.Split) ([]error, error) {
	refused, err := branches.Split(split, splitCopies, func(part relay.Split) (int, error) {
		try := func(floors *horizon.Floors) error {
			return s.db.converse(ctx, splitSettings, s.splitter.toPrepare(), func(send sender) error { return s.splitter.split(send, part, floors) })
		}
		err := try(s.fetcher.inUse.Load().ForKeys(branches.KeysOf(part).Keys))
		if errors.Is(err, errFloorsRevoked) {
			err = try(nil)
		}
		return len(part.Rows), err
	})
	return refused, wrap("split", err)
}

func (sp *splitter) split(send sender, part relay.Split, floors *horizon.Floors) error {
	var record, added string
	var fence []statement
	err := send(sp.findFence(&fence),
		statement{sql: sp.db.sql.shareRecord, params: []param{textParam(part.Topic)}, row: readText(&record)},
		statement{sql: sp.db.sql.added, params: []param{texts(outboxColumns)}, row: readText(&added)})
	if err != nil {
		return err
	}
	if record == "" || record != branches.Record(part.Branches) {
		return relay.ErrOtherBranches
	}
	err = sp.move(send, fence, part, added, floors)
	if err == nil {
		err = send(commit) // a deferred constraint refuses only now
	}
	if branches.Refuses(sqlcode.Postgres(err)) {
		return branches.Refused(redact(err))
	}
	return err
}

// move runs some statements and then querySplit. It fails unless the transaction may commit.
func (sp *splitter) move(send sender, first []statement, part relay.Split, added string, floors *horizon.Floors) error {
	var (
		observed horizon.Observation
		observe  []statement
		moved    int64
		complete bool
	)
	proven, earlier := sp.fetcher.proof.Current(), branches.Earlier{}
	if proven.Vouches(floors) {
		observe = append(observe, sp.db.sql.observe(proven.ID, &observed))
	} else {
		floors = nil
	}
	move := sp.moveStatement(part, added, floors)
	move.row = func(v [][]byte) error {
		if v[2] != nil {
			earlier.Note(string(v[2]), int8Value(v[0]))
		} else {
			moved, complete = int8Value(v[0]), boolValue(v[1])
		}
		return nil
	}
	switch err := send(slices.Concat(first, []statement{move}, observe, sp.db.guards)...); {
	case err != nil:
		return err
	case floors != nil && !sp.fetcher.proof.Check(proven, observed):
		return errFloorsRevoked
	case len(earlier) > 0:
		return cmp.Or(earlier.Check(part.Rows), errResult)
	case !complete:
		return branches.Refused(branches.ErrSuppressed)
	case moved < int64(len(part.Rows)): // a policy may have hidden the others
		sp.policies.suspect()
	}
	return nil
}

// toPrepare returns querySplit for an outbox without added columns, because planning it costs more
// than splitting a few rows. The plans of many tenants would only displace each other.
func (sp *splitter) toPrepare() []statement {
	if sp.ofTenant {
		return nil
	}
	return []statement{sp.moveStatement(relay.Split{}, "", nil)}
}

// moveStatement returns querySplit. added is the result of queryAdded. floors may be nil.
func (sp *splitter) moveStatement(part relay.Split, added string, floors *horizon.Floors) statement {
	groups, numbers := branches.ByBranch(part), make([][]int32, len(part.Rows))
	for n, copies := range groups {
		for _, i := range copies.Rows {
			numbers[i] = append(numbers[i], int32(n+1))
		}
	}
	refs, places := make([]relay.Ref, len(part.Rows)), make(map[relay.Ref]int32, len(part.Rows))
	for i, row := range part.Rows {
		refs[i], places[row.Ref] = row.Ref, int32(i)
	}
	r := runsOf(refs)
	place, first, last := make([]int32, len(r.guards)), make([]int32, len(r.guards)), make([]int32, len(r.guards))
	var all []int32
	for i, ref := range r.guards {
		if ref != nil {
			place[i], first[i] = places[*ref], int32(len(all)+1)
			all = append(all, numbers[place[i]]...)
			last[i] = int32(len(all))
		}
	}
	params := append(r.params(), textParam(part.Topic), textArray(len(groups), func(i int) string { return groups[i].Topic }))
	for _, list := range [][]int32{place, first, last, all} {
		params = append(params, int4Array(len(list), func(i int) int32 { return list[i] }))
	}
	held := sp.fetcher.held.Load().under(floors)
	params = append(params, int8Param(floors.Of(part.Topic)), int8Param(held.id), boolParam(held.askFirst || sp.fetcher.heldRead.Load() > fewRetried))
	return statement{sql: strings.ReplaceAll(sp.db.sql.split, "/*added*/", added), params: params}
}

// SetBranches implements relay.Splitter.
func (s *Store) SetBranches(ctx context.Context, topic string, names []string) (waiting []string, err error) {
	err = s.db.converse(ctx, settleSettings, nil, func(send sender) (err error) {
		waiting, err = s.splitter.setBranches(send, topic, names)
		return err
	})
	if err != nil {
		return nil, wrap("record branches", err)
	}
	return waiting, nil
}

func (sp *splitter) setBranches(send sender, topic string, names []string) (waiting []string, err error) {
	var record string
	of := textParam(topic)
	var changes []statement
	look := []statement{{sql: sp.db.sql.ownRecord, params: []param{of}, row: readText(&record)}}
	if len(names) > 0 {
		look = append(look, sp.findFence(&changes))
	}
	if err := send(look...); err != nil {
		return nil, err
	}
	if branches.NeedsDrain(record, names) {
		var stored []string
		err := send(statement{sql: sp.db.sql.topicsFrom, params: []param{textParam(relay.CopyTopic(topic, ""))}, row: func(v [][]byte) error {
			stored = append(stored, string(v[0]))
			return nil
		}})
		if err != nil {
			return nil, err
		}
		waiting = branches.Others(topic, names, stored)
	}
	switch reason := branches.Record(names); {
	case len(names) == 0:
		changes = []statement{{sql: sp.db.sql.dropRecord, params: []param{of}}}
	case reason != record:
		changes = append(changes, statement{sql: sp.db.sql.setRecord, params: []param{of, textParam(reason)}})
	}
	if len(waiting) > 0 || len(changes) == 0 {
		return waiting, send(statement{sql: "ROLLBACK"})
	}
	if err := sp.moveFence(send, len(names) > 0, &changes); err != nil {
		return nil, err
	}
	if err := send(append(changes, sp.db.guards...)...); err != nil {
		return nil, err
	}
	return nil, send(commit)
}

// sender runs statements in one round trip.
type sender func(...statement) error

// converse runs a transaction of several round trips. The first one begins it. f ends it, or
// returns an error. Statements with the text of one in reused are prepared, where names last.
func (db *client) converse(ctx context.Context, settings []setting, reused []statement, f func(sender) error) (err error) {
	if db.opened.Load() == nil {
		return errNotOpen
	}
	ctx, cancel := silence.Bound(ctx, db.cfg.StatementTimeout+5*time.Second)
	defer cancel()
	conn, err := db.acquire(ctx)
	if err != nil {
		return err
	}
	defer func() { db.noteNames(err); db.release(conn, err) }()
	var direct bool
	if len(reused) > 0 {
		if direct, err = db.direct(ctx, conn.Value); err != nil {
			return err
		}
	}
	if direct {
		settings = append(slices.Clip(settings), genericPlans)
		if err := name(ctx, conn.Value, db.configure(silence.Of(ctx), settings), reused); err != nil {
			return err
		}
	}
	first := beginOn(conn.Value, db.configure(silence.Of(ctx), settings))
	return f(func(list ...statement) error {
		list, first = slices.Concat(first, list), nil
		for i := range list {
			if at := slices.IndexFunc(reused, func(st statement) bool { return st.sql == list[i].sql }); at >= 0 {
				list[i].name = reused[at].name
			}
		}
		return pipeline(ctx, conn.Value, list)
	})
}

func readText(into *string) func([][]byte) error {
	return func(v [][]byte) error { *into = string(v[0]); return nil }
}
