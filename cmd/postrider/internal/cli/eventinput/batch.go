package eventinput

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"sync"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// A part ends at whichever of these it reaches first.
const (
	partEvents = 1000
	partBytes  = 2 << 20
)

// Batch is the events of one input. Only their ids stay in memory. Their lines wait in a spool, and
// are parsed again for the write.
type Batch struct {
	lines   Lines
	spool   spool
	entries []entry
}

type entry struct {
	id   outbox.ID
	line int32 // counted from 1
}

// Read reads in to its end, and gives each event without an id a new one. It accepts a
// byte order mark, CRLF, blank lines and a last line without a line break. An error names
// the first bad line. The caller must close the result.
func (l Lines) Read(in io.Reader) (*Batch, error) {
	b := &Batch{lines: l}
	err := b.fill(in)
	if err = cmp.Or(b.repeatedID(), err); err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

// fill stops at the first bad line.
func (b *Batch) fill(in io.Reader) error {
	scanner := newScanner(in)
	number, size := 1, 0
	for ; scanner.Scan(); number++ {
		size += len(scanner.Bytes()) + 1
		// Concatenated files have a byte order mark on later lines too.
		line := bytes.TrimPrefix(scanner.Bytes(), []byte(byteOrderMark))
		blank := len(bytes.TrimSpace(line)) == 0
		if size > maxBytes || !blank && len(b.entries) == maxEvents {
			return relay.Hint(fmt.Errorf("line %d: the input has more than %d events or %d MiB", number, maxEvents, maxBytes>>20),
				"split the input, and write each part with its own command")
		}
		if blank {
			continue
		}
		if err := b.add(number, line); err != nil {
			return fmt.Errorf("line %d: %w", number, err)
		}
	}
	switch err := scanner.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return relay.Hint(fmt.Errorf("line %d: longer than %d MiB", number, maxLine>>20), formatHint)
	case err != nil:
		return fmt.Errorf("line %d: %w", number, err)
	}
	return nil
}

func newScanner(in io.Reader) *bufio.Scanner {
	scanner := bufio.NewScanner(in)
	scanner.Buffer(nil, maxLine)
	return scanner
}

func (b *Batch) add(number int, line []byte) error {
	event, err := b.lines.parse(line)
	if err == nil && b.lines.Check != nil {
		err = b.lines.Check(number, event)
	}
	if err != nil {
		return err
	}
	if event.ID.IsZero() {
		event.ID = outbox.NewID()
	}
	b.entries = append(b.entries, entry{event.ID, int32(number)})
	b.spool.addLine(line)
	return nil
}

// repeatedID returns an error for the first line with the id of an earlier one, which brokers and
// inboxes would drop. It sorts, because a map would take twice the memory of the entries.
func (b *Batch) repeatedID() error {
	byLine := func(x, y entry) int { return cmp.Compare(x.line, y.line) }
	slices.SortFunc(b.entries, func(x, y entry) int { return cmp.Or(bytes.Compare(x.id[:], y.id[:]), byLine(x, y)) })
	defer slices.SortFunc(b.entries, byLine)
	var first, repeat int32
	for i := 1; i < len(b.entries); i++ {
		earlier, e := b.entries[i-1], b.entries[i]
		if e.id == earlier.id && (repeat == 0 || e.line < repeat) {
			first, repeat = earlier.line, e.line
		}
	}
	if repeat == 0 {
		return nil
	}
	return fmt.Errorf("line %d: id: line %d has the same id", repeat, first)
}

// Len returns the number of events.
func (b *Batch) Len() int { return len(b.entries) }

// ID returns the id of the event with an index.
func (b *Batch) ID(index int) outbox.ID { return b.entries[index].id }

// Parts yields the events in order, a bounded amount at a time. While the caller writes a part of small
// events, it parses the next. Large events would gain little from that, and need twice the memory.
func (b *Batch) Parts() iter.Seq2[[]outbox.Event, error] {
	return func(yield func([]outbox.Event, error) bool) {
		next, stop := iter.Pull2(b.parts())
		defer stop()
		for part, err, ok := next(); ok; {
			following := sync.OnceFunc(func() { part, err, ok = next() })
			current, failure := part, err
			var ahead sync.WaitGroup
			if len(current) == partEvents {
				ahead.Go(following)
			}
			more := yield(current, failure)
			if ahead.Wait(); !more {
				return
			}
			following()
		}
	}
}

func (b *Batch) parts() iter.Seq2[[]outbox.Event, error] {
	return func(yield func([]outbox.Event, error) bool) {
		scanner := newScanner(b.spool.reader())
		var part []outbox.Event
		size := 0
		for i, entry := range b.entries {
			event, err := b.next(scanner)
			if err != nil {
				yield(nil, fmt.Errorf("line %d: read its temporary copy: %w", entry.line, err))
				return
			}
			event.ID = entry.id
			part = append(part, event)
			size += sizeOf(&event)
			full := len(part) == partEvents || size >= partBytes
			if !full && i < len(b.entries)-1 {
				continue
			}
			if !yield(part, nil) {
				return
			}
			part, size = nil, 0
		}
	}
}

func (b *Batch) next(scanner *bufio.Scanner) (outbox.Event, error) {
	if !scanner.Scan() {
		return outbox.Event{}, cmp.Or(scanner.Err(), io.ErrUnexpectedEOF)
	}
	return b.lines.parse(scanner.Bytes())
}

// sizeOf estimates the memory of an event, with what the flags supply.
func sizeOf(e *outbox.Event) int {
	const headerOverhead = 64
	size := len(e.Payload) + len(e.Topic) + len(e.Key) + len(e.Type) + len(e.ContentType)
	for name, value := range e.Headers {
		size += headerOverhead + len(name) + len(value)
	}
	return size
}

// Close removes the temporary file, if there is one.
func (b *Batch) Close() { b.spool.close() }
