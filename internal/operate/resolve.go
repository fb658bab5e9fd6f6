package operate

import (
	"context"
	"slices"

	"github.com/postrider/postrider/internal/input"
	"github.com/postrider/postrider/relay"
)

// Lists and logs show keys as hashes, and the web page shortens ids. The functions here find
// the key or the id again. No index helps with that, so they read the events in the order in
// which events move, and the history last.

// Select adds ids to a filter and resolves its key. An id may be shortened and the key may be
// hashed. Set the other fields first: they narrow the search.
func (o Outbox) Select(ctx context.Context, f *Filter, ids []string) (err error) {
	if len(ids) > mostIDs {
		return errManyIDs
	}
	for _, text := range ids {
		id, found, err := o.FullID(ctx, text)
		if err != nil {
			return err
		}
		if !found {
			return Refuse(`"postrider events" shows whole ids`, "no event has an id that matches %s", input.Quote(text))
		}
		if err := o.AddID(f, id); err != nil {
			return err
		}
	}
	f.Key, err = o.FullKey(ctx, *f)
	return err
}

// FullID returns the id that text is a shortened form of, and any other text as it is. found
// is false if text is shortened and matches no event. It refuses a text that matches several.
func (o Outbox) FullID(ctx context.Context, text string) (id string, found bool, err error) {
	short, isShort := input.ParseShortID(text)
	if !isShort {
		return text, true, nil
	}
	var matches []string
	collect := func(e Event) bool {
		if !slices.Contains(matches, e.Identity) && short.Matches(e.Identity) {
			matches = append(matches, e.Identity)
		}
		return len(matches) < 2
	}
	if table, ok := o.Table.(interface{ TextIDs() bool }); ok && table.TextIDs() { // it may be a whole id there
		var named Filter
		if err := o.AddID(&named, text); err != nil {
			return "", false, err
		}
		if err := o.everywhere(ctx, named, func(Event) bool { found = true; return false }); found || err != nil {
			return text, found, err
		}
	}
	if err := o.everywhere(ctx, Filter{}, collect); err != nil || len(matches) == 0 {
		return "", false, err
	}
	if len(matches) > 1 {
		return "", false, Refuse("give more of the id", "%s matches several events, such as %s and %s", input.Quote(text), matches[0], matches[1])
	}
	return matches[0], true, nil
}

// FullKey returns the key whose hash f.Key is, among the events that the rest of f selects.
// It returns f.Key itself if an event has that key or if no key has that hash.
func (o Outbox) FullKey(ctx context.Context, f Filter) (string, error) {
	key := f.Key
	hash, isHash := input.KeyHash(key)
	if !isHash {
		return key, nil
	}
	if err := f.validate(); err != nil {
		return "", err
	}
	found := false
	if err := o.everywhere(ctx, f, func(Event) bool { found = true; return false }); found || err != nil {
		return key, err
	}
	f.Key = ""
	err := o.everywhere(ctx, f, func(e Event) bool {
		if found = relay.HashKey(e.Key) == hash; found {
			key = e.Key
		}
		return !found
	})
	return key, err
}

// everywhere visits the selected events of all states until visit returns false.
func (o Outbox) everywhere(ctx context.Context, f Filter, visit func(Event) bool) error {
	more := true
	for _, state := range []State{Scheduled, Pending, Dead, Delivered} {
		err := o.walkKept(ctx, Search{State: state, Filter: f, Limit: 100}, func(e Event) bool {
			more = visit(e)
			return more
		})
		if err != nil || !more {
			return err
		}
	}
	return nil
}
