package sqlite

import (
	"context"
	"errors"
	"slices"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/lease"
)

// Leases of a file with one lane.
//
//	          Join                Claim
//	(none) ─────────► standby ─────────► owner
//	   ▲                │  ▲                │
//	   └── Leave, Evict ┘  └── Release ─────┤
//	   ▲                                    │
//	   └───────────── Leave, Evict ─────────┘
//
// The relay's interface speaks of 256 lanes. Here they are one unit: Claim
// takes [storeapi.AllLanes] or nothing, whatever it was asked for, and Release
// gives it up only when all of it is named. To share it out would buy nothing,
// since the file has one writer.
//
// What the database decides: who holds the lane (the row of outbox_lane), and
// whether a lease is still the one that its holder thinks (epoch). Epochs only
// grow, over all relays. What each process decides, by its own monotonic clock:
// whether a beat has stood still for too long.
//
//	a relay is paused past its lease     it is evicted; its next Renew finds no
//	                                     row and returns ErrLeaseLost
//	evicted just while it renews         Evict names the beat that was seen and
//	                                     does nothing
//	a crash between Join and Claim       the lane is free; the row is evicted
//	the owner's row is gone, the lane    Claim takes a lane whose owner has no
//	still names it                       row

// leaser keeps the relays' lease rows, their lanes, and the locks that show which relays are
// alive.
type leaser struct {
	db *client

	beats      lease.Watcher // the lease rows that Keep and Join have seen
	attendance lease.Attendance
	locks      directoryLocks
}

// Join implements [storeapi.Leaser]. Rows of another claim mode that have stood
// still for Config.GoneAfter are leftovers and are removed.
func (le *leaser) Join(ctx context.Context, m driver.Member) (driver.Fence, error) {
	f, err := le.beats.Join(m, le.db.cfg.GoneAfter, lease.Table{
		Insert: func() (int64, []driver.Member, error) { return le.insertLease(ctx, m) },
		Remove: func(rival driver.Member) error {
			return le.db.write(ctx, true, func(tx transaction) error {
				_, err := le.removeRelay(ctx, tx, rival.Fence, rival.Beat)
				return err
			})
		},
	})
	return f, le.db.explain("join relays of outbox", err)
}

func (le *leaser) insertLease(ctx context.Context, m driver.Member) (epoch int64, rivals []driver.Member, err error) {
	err = le.db.write(ctx, true, func(tx transaction) error {
		members, err := le.members(ctx, tx, m.Instance)
		rivals = slices.DeleteFunc(members, func(other driver.Member) bool { return !storeapi.AreRivals(m, other) })
		if err != nil || len(rivals) > 0 {
			return err
		}
		if err := le.free(ctx, tx, m.Instance); err != nil {
			return err
		}
		if _, err := execute(ctx, tx, le.db.sql(insertLane)); err != nil { // its row counts the epochs
			return err
		}
		if err := tx.QueryRowContext(ctx, le.db.sql(updateEpoch)).Scan(&epoch); err != nil {
			return err
		}
		_, err = execute(ctx, tx, le.db.sql(insertRelay), m.Instance, epoch, m.Host, m.Version, m.Claim, m.Protocol)
		return err
	})
	return epoch, rivals, err
}

// Renew implements [storeapi.Leaser].
func (le *leaser) Renew(ctx context.Context, f driver.Fence, report string) ([]driver.Member, error) {
	return le.attendance.Renew(f, func(attends int64) ([]driver.Member, error) { return le.heartbeat(ctx, f, report, attends) })
}

func (le *leaser) heartbeat(ctx context.Context, f driver.Fence, report string, attends int64) ([]driver.Member, error) {
	var members []driver.Member
	err := le.db.write(ctx, false, func(tx transaction) error {
		n, err := execute(ctx, tx, le.db.sql(updateBeat), f.Instance, f.Epoch, report, attends)
		if err != nil {
			return err
		}
		if n == 0 {
			return errclass.ErrLeaseLost
		}
		members, err = le.members(ctx, tx, f.Instance)
		return err
	})
	if err != nil {
		return nil, le.db.explain("renew lease on outbox", err)
	}
	return members, nil
}

// Evict implements [storeapi.Leaser].
func (le *leaser) Evict(ctx context.Context, f driver.Fence, dead driver.Member) (bool, error) {
	var done bool
	err := le.fenced(ctx, f, func(tx transaction) (err error) {
		done, err = le.removeRelay(ctx, tx, dead.Fence, dead.Beat)
		return err
	})
	return done && err == nil, le.db.explain("evict relay from outbox", err)
}

// Claim implements [storeapi.Leaser].
func (le *leaser) Claim(ctx context.Context, f driver.Fence, lanes driver.Lanes) (driver.Lanes, error) {
	if lanes.Len() == 0 {
		return driver.Lanes{}, nil
	}
	var got driver.Lanes
	err := le.fenced(ctx, f, func(tx transaction) error {
		got = driver.Lanes{}
		n, err := execute(ctx, tx, le.db.sql(updateClaim), f.Instance)
		if n > 0 {
			got = storeapi.AllLanes
		}
		return err
	})
	if err != nil {
		return driver.Lanes{}, le.db.explain("claim outbox", err)
	}
	return got, nil
}

// RestoreLanes implements [storeapi.LaneRestorer].
func (s *Store) RestoreLanes(ctx context.Context) error {
	return s.db.explain("restore lane of outbox", s.db.execDurably(ctx, insertLane))
}

// Release implements [storeapi.Leaser]. It does nothing unless lanes are all
// lanes: there is one, and its owner must not lose it by giving up a part.
func (le *leaser) Release(ctx context.Context, f driver.Fence, lanes driver.Lanes) error {
	if lanes != storeapi.AllLanes {
		return nil
	}
	err := le.fenced(ctx, f, func(tx transaction) error { return le.free(ctx, tx, f.Instance) })
	return le.db.explain("release outbox", err)
}

// Leave implements [storeapi.Leaser].
func (le *leaser) Leave(ctx context.Context, f driver.Fence) error {
	le.attendance.End(f)
	err := le.db.write(ctx, true, func(tx transaction) error {
		_, err := le.removeRelay(ctx, tx, f, nil)
		return err
	})
	return le.db.explain("leave relays of outbox", err)
}

// members returns all relays, the named one first.
func (le *leaser) members(ctx context.Context, tx transaction, first string) (all []driver.Member, _ error) {
	var owner bool
	var r lease.Row
	into := []any{&r.Instance, &r.Epoch, &r.Beat, &r.Started, &r.Now, &r.Host, &r.Version, &r.Claim, &r.Protocol, &r.Report, &owner}
	err := sqldialect.ForEachRow(ctx, tx, le.db.sql(selectMembers), []any{first}, into, func() {
		m := r.Member()
		if owner {
			m.Lanes = storeapi.AllLanes
		}
		all = append(all, m)
	})
	return all, err
}

// removeRelay removes a lease row and frees its lane, if the row still has the
// epoch and, unless beat is nil, the beat.
func (le *leaser) removeRelay(ctx context.Context, tx transaction, f driver.Fence, beat any) (bool, error) {
	n, err := execute(ctx, tx, le.db.sql(deleteRelay), f.Instance, f.Epoch, beat)
	if err != nil || n == 0 {
		return false, err
	}
	return true, le.free(ctx, tx, f.Instance)
}

func (le *leaser) free(ctx context.Context, tx transaction, instance string) error {
	_, err := execute(ctx, tx, le.db.sql(updateFree), instance)
	return err
}

// removeGone removes the lease rows of relays long gone that no relay evicted,
// because none was there.
func (le *leaser) removeGone(ctx context.Context, kept *storeapi.Kept) error {
	var members []driver.Member
	err := le.db.read(ctx, func(tx transaction) (err error) {
		members, err = le.members(ctx, tx, "")
		return err
	})
	if err != nil {
		return err
	}
	for _, m := range le.beats.Sweep(members, le.db.cfg.GoneAfter) {
		var removed bool
		err := le.db.write(ctx, true, func(tx transaction) (err error) {
			removed, err = le.removeRelay(ctx, tx, m.Fence, m.Beat)
			return err
		})
		if err != nil {
			return err
		}
		if removed {
			kept.Removed++
		}
	}
	return nil
}

// fenced runs change in a durable transaction, unless the lease of f is lost.
func (le *leaser) fenced(ctx context.Context, f driver.Fence, change func(transaction) error) error {
	return le.db.write(ctx, true, func(tx transaction) error {
		lost, err := le.lost(ctx, tx, f)
		if err != nil {
			return err
		}
		if lost {
			return errclass.ErrLeaseLost
		}
		return change(tx)
	})
}

// lost reports whether the caller's lease is another's. The zero Fence is
// nobody's and never lost.
func (le *leaser) lost(ctx context.Context, tx transaction, f driver.Fence) (bool, error) {
	if f == (driver.Fence{}) {
		return false, nil
	}
	var holds bool
	err := tx.QueryRowContext(ctx, le.db.sql(selectFence), f.Instance, f.Epoch).Scan(&holds)
	return !holds, err
}

// Attend implements [storeapi.Attender]. On Linux, it locks a byte of the directory of the database
// file. Elsewhere it holds an empty file in that directory.
func (le *leaser) Attend(_ context.Context, f driver.Fence, others []driver.Member) ([]string, error) {
	absent, err := le.attendance.Attend(f, others, func(watched []driver.Fence) (bool, []string, error) {
		if le.db.cfg.DB != nil && le.db.borrowedFile.Load() == nil {
			return false, nil, errors.New("store not open")
		}
		absent, err := le.locks.attend(le.db.file(), &le.attendance, f, watched)
		return err == nil, absent, err
	})
	return absent, le.db.explain("attend outbox", err)
}

// Convert implements [storeapi.Leaser].
func (s *Store) Convert(ctx context.Context) error {
	recorded := func() (number int, err error) {
		err = s.db.read(ctx, func(tx transaction) error {
			return tx.QueryRowContext(ctx, s.db.sql(schema.RecordedProtocol)).Scan(&number)
		})
		return number, err
	}
	return s.db.explain("convert outbox", schema.Convert(outbox.SQLite, recorded, func(texts []string) error {
		return s.db.write(ctx, true, func(tx transaction) error {
			for _, text := range texts {
				if _, err := tx.ExecContext(ctx, s.db.sql(text)); err != nil {
					return err
				}
			}
			return nil
		})
	}))
}
