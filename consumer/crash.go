package consumer

import (
	"context"
	"errors"
	"fmt"

	"github.com/postrider/postrider/internal/receive/attempt"
	"github.com/postrider/postrider/internal/receive/received"
)

// # An event that kills the process
//
// A handler that runs out of memory leaves nothing behind: its transaction is rolled back, the
// message comes again and kills the next process. With Config.MaxCrashes a try is therefore
// noted in inbox_crash before it begins, and the note is removed when it returns, however it
// went. A note that is found counts the tries that never returned.
//
//	no note                 try beside the others
//	1 … MaxCrashes          try alone: the first crash may have been any handler's
//	more                    dead
//
// All other keys wait while a suspect runs. So one whose tries keep returning, with whatever
// error, is cleared: it may wait for hours for a server that is down.
//
// Only events that are older than this process are noted. One that has killed an earlier
// process is, and a consumer that keeps up pays nothing. A job reads its count once and writes
// it as a value, so that a database which is away adds nothing to it.
//
// The first crash by a newer event is therefore not counted, and such an event causes one
// more crash before it becomes a dead letter.
//
// A broker's delivery count cannot replace the notes: Kafka and webhooks have none, and
// elsewhere a crash raises it for every unacknowledged message. Counting is off by
// default, because it triples the transactions of a backlog, needs more privileges, and
// mistakes any kill for a crash.

// returnsToClear is above 1, or a killer that first fails in each new process would never be found.
const returnsToClear = 3

// errSuspect says that a note was found: the try is to be made again, alone.
var errSuspect = errors.New("an earlier try did not return")

// tryNoted is try, between a note and its removal where the event needs one.
func (c *Consumer) tryNoted(ctx context.Context, j *job, dead *attempt.Refusal) error {
	if c.cfg.MaxCrashes == 0 || j.event.Created.After(c.started) {
		return c.try(ctx, j, dead)
	}
	if j.crashes > c.cfg.MaxCrashes {
		dead = &attempt.Refusal{Class: attempt.Crash, Err: fmt.Errorf("the process ended in %d tries of this event, %d of them alone", j.crashes, j.crashes-1)}
	}
	if dead == nil {
		if err := c.onNotes(ctx, j, c.note); err != nil {
			return err
		}
	}
	err := c.try(ctx, j, dead)
	if dead != nil && err != nil {
		return err // the next process must not begin to count anew
	}
	if j.returns++; dead == nil && j.returns >= returnsToClear {
		j.crashes = 0
	}
	// Also after a stop has cut the handler short: that is no crash.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	if left := c.onNotes(ctx, j, c.removeNote); err == nil {
		return left
	}
	return err
}

// onNotes runs do in a transaction of its own, whose failure is never the event's.
func (c *Consumer) onNotes(ctx context.Context, j *job, do func(context.Context, transaction, *job) error) error {
	err := c.attempts.InTransaction(ctx, func(ctx context.Context, tx transaction) error { return do(ctx, tx, j) })
	if err != nil {
		return fmt.Errorf("count crashes: %w", attempt.Cause(err))
	}
	return nil
}

// note writes what is true if the next try does not return.
func (c *Consumer) note(ctx context.Context, tx transaction, j *job) error {
	if j.counted {
		return tx.SetCrashes(ctx, j.event.ID, j.crashes+1)
	}
	crashes, err := tx.InitCrashes(ctx, j.event.ID)
	if err != nil {
		return err
	}
	j.crashes, j.counted = crashes, true
	if j.crashes > 0 {
		c.cfg.Logger.Warn("an earlier try of an event did not return: it is handled alone", "topic", j.event.Topic,
			"key", c.attempts.SafeKey(&j.event), "event", j.event.ID, "crashes", j.crashes)
		return errSuspect
	}
	return nil
}

func (c *Consumer) removeNote(ctx context.Context, tx transaction, j *job) error {
	return tx.RemoveCrashes(ctx, j.event.ID)
}

// checkNotes uses each right that counting crashes needs.
func (c *Consumer) checkNotes(ctx context.Context, tx transaction, e received.Event) error {
	if c.cfg.MaxCrashes == 0 {
		return nil
	}
	j := &job{event: e, counted: true}
	if err := c.note(ctx, tx, j); err != nil {
		return err
	}
	return c.removeNote(ctx, tx, j)
}
