package inbox

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/postrider/postrider/outbox"
)

// A relay delivers the events of one key in order, and a consumer that takes them
// one at a time per key needs nothing of this. Where one of the two makes no such
// promise, the version that the writer gave the subject tells what is out of date.
//
// The table <inbox>_version has the last applied version of each subject, that is,
// of each (consumer, topic, key). Its row is locked until the end of the
// transaction, so messages of one subject take turns.

// Versions says what an Inbox does with the versions of subjects.
type Versions string

const (
	// VersionsIgnored applies events as they come.
	VersionsIgnored Versions = ""
	// VersionsSkipStale skips an event whose version is not above the last one
	// applied. One that comes before those in front of it is applied, and makes
	// them stale: for events that carry the whole state. Counts has both.
	VersionsSkipStale Versions = "skip_stale"
	// VersionsInSequence is that, but an event waits for those in front of it:
	// Process returns a [*GapError]. For events that each carry a change, of
	// subjects whose every version, from 1 on, is an event of the topic.
	VersionsInSequence Versions = "in_sequence"
)

func (v Versions) validate() error {
	switch v {
	case VersionsIgnored, VersionsSkipStale, VersionsInSequence:
		return nil
	}
	return fmt.Errorf("inbox: versions %q: not one of %q, %q, or empty", string(v), string(VersionsSkipStale), string(VersionsInSequence))
}

// GapError is returned where versions are applied in sequence, for a message that
// came before the one in front of it. Roll back, and let the message come again.
type GapError struct {
	// ID is the message's, Version that of its subject.
	ID      string
	Version int64
}

// Error names the message and not its key.
func (e *GapError) Error() string {
	return fmt.Sprintf("event %q: version %d of its subject came before version %d", e.ID, e.Version, e.Version-1)
}

// current moves the subject's version forward to m's, and reports false if it is
// there or further already.
func (i *Inbox) current(ctx context.Context, tx outbox.Tx, consumer string, m Message) (bool, error) {
	if i.versions == VersionsIgnored || m.SubjectVersion == 0 {
		return true, nil
	}
	how, err := i.move(ctx, tx, consumer, m)
	if err != nil {
		return false, fmt.Errorf("version of event %q of consumer %q: %w", m.ID, consumer, err)
	}
	switch how {
	case stale:
		i.counts.stale.Add(1)
		return false, nil
	case gap:
		i.counts.gaps.Add(1)
		if i.versions == VersionsInSequence {
			return false, &GapError{ID: m.ID, Version: m.SubjectVersion}
		}
	}
	return true, nil
}

// check refuses what the tables cannot hold.
func (i *Inbox) check(consumer string, m Message) error {
	err := Check(consumer, m.ID)
	if err != nil || !i.sql.cuts || i.versions == VersionsIgnored || m.SubjectVersion == 0 {
		return err
	}
	if len(m.Topic) > maxTopic {
		return &FieldError{"topic", fmt.Sprintf("%d bytes, at most %d are allowed", len(m.Topic), maxTopic)}
	}
	if len(m.Key) > maxKey {
		return &FieldError{"key", fmt.Sprintf("%d bytes, at most %d are allowed", len(m.Key), maxKey)}
	}
	return nil
}

type step int

const (
	next step = iota
	gap
	stale
)

// move asks by statements that each change the row only if their answer is yes, the
// likeliest first. Another consumer may move the version between two of them, though
// only forward. So what is in sequence may be taken for a gap, and then comes again;
// it is never taken for stale.
func (i *Inbox) move(ctx context.Context, tx outbox.Tx, consumer string, m Message) (step, error) {
	v := m.SubjectVersion
	if v > 1 {
		if rows, err := i.sql.advance.exec(ctx, tx, v, consumer, m.Topic, m.Key, v-1); err != nil || rows > 0 {
			return next, err
		}
	}
	rows, err := i.sql.begin.exec(ctx, tx, consumer, m.Topic, m.Key, v)
	switch {
	case err != nil:
		return stale, err
	case rows > 0 && v == 1:
		return next, nil
	case rows > 0:
		return gap, nil
	}
	rows, err = i.sql.leap.exec(ctx, tx, v, consumer, m.Topic, m.Key, v)
	if err != nil || rows == 0 {
		return stale, err
	}
	return gap, nil
}

// currentOf is current for a batch: the subjects in one order for all batches, so
// that they do not wait in a circle, and each one's versions ascending.
func (i *Inbox) currentOf(ctx context.Context, tx outbox.Tx, consumer string, messages []Message, fresh []int) ([]int, error) {
	if i.versions == VersionsIgnored {
		return fresh, nil
	}
	slices.SortStableFunc(fresh, func(a, b int) int {
		x, y := messages[a], messages[b]
		return cmp.Or(cmp.Compare(x.Topic, y.Topic), cmp.Compare(x.Key, y.Key), cmp.Compare(x.SubjectVersion, y.SubjectVersion))
	})
	kept := fresh[:0]
	for _, at := range fresh {
		current, err := i.current(ctx, tx, consumer, messages[at])
		if err != nil {
			return nil, err
		}
		if current {
			kept = append(kept, at)
		}
	}
	return kept, nil
}
