// Package typetable chooses a handler by an event's type. It is the inside of consumer.Mux.
package typetable

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
)

// Entry is a registered handler.
type Entry[H any] struct {
	Handler   H
	WithoutTx bool // it does not use its transaction
	Ignored   bool // it does nothing
}

// Table holds handlers by event type or pattern. The zero value is ready to use. It is safe for
// concurrent use.
type Table[H any] struct {
	mu       sync.RWMutex
	entries  map[string]Entry[H]
	patterns []string // the keys of entries that contain "*", longest first
}

// Add registers an entry, and reports false if the type or pattern has one.
func (t *Table[H]) Add(eventType string, entry Entry[H]) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, taken := t.entries[eventType]; taken {
		return false
	}
	if t.entries == nil {
		t.entries = map[string]Entry[H]{}
	}
	t.entries[eventType] = entry
	if isPattern(eventType) {
		t.patterns = append(t.patterns, eventType)
		slices.SortStableFunc(t.patterns, func(a, b string) int { return len(b) - len(a) })
	}
	return true
}

// MarkWithoutTx says that the handler which was added for this type or pattern needs no transaction.
func (t *Table[H]) MarkWithoutTx(eventType string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entries[eventType] = Entry[H]{Handler: t.entries[eventType].Handler, WithoutTx: true}
}

// Find returns the entry of the exact type, or else that of the longest pattern that matches.
func (t *Table[H]) Find(eventType string) (_ Entry[H], found bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if entry, ok := t.entries[eventType]; ok {
		return entry, true
	}
	for _, pattern := range t.patterns {
		if naming.MatchTopic(pattern, eventType) {
			return t.entries[pattern], true
		}
	}
	return Entry[H]{}, false
}

// Handles reports whether a type has an entry, and is not ignored.
func (t *Table[H]) Handles(eventType string) bool {
	entry, found := t.Find(eventType)
	return found && !entry.Ignored
}

// Rules lists the entries so that the first match is the one that Find returns.
func (t *Table[H]) Rules() (rules []selfreport.TypeRule) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	exact := slices.DeleteFunc(slices.Sorted(maps.Keys(t.entries)), isPattern)
	for _, name := range append(exact, t.patterns...) {
		rules = append(rules, selfreport.TypeRule{Type: name, Ignored: t.entries[name].Ignored})
	}
	return rules
}

func isPattern(name string) bool { return strings.Contains(name, "*") }

// Len returns the number of types and patterns.
func (t *Table[H]) Len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.entries)
}

// UsesTx reports whether any handler needs a transaction.
func (t *Table[H]) UsesTx() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, entry := range t.entries {
		if !entry.WithoutTx {
			return true
		}
	}
	return false
}

// Holder gives a table to the type that embeds it, and adds nothing to that type's public API.
type Holder[H any] struct{ held Table[H] }

func (h *Holder[H]) table() *Table[H] { return &h.held }

// Of returns the table of a type that embeds a [Holder].
func Of[H any](holder interface{ table() *Table[H] }) *Table[H] { return holder.table() }
