package membership

import (
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/relay/internal/lanes"
)

// formerTables remembers the other tables of handlers that this relay's application has had, the latest
// first. An instance that restarts has no lease for a moment, in which the others would ignore its types.
// Relays tell each other the latest table, so that one which starts meanwhile knows it too.
type formerTables []selfreport.FormerTypes

const (
	// restartTime is how long the types of an instance outlive it.
	restartTime = 5 * time.Minute
	keptTables  = 8
	// announcedRules bounds a report. A table without rules counts as handling every type.
	announcedRules = 200
)

// hear takes the relays of a renewal, this one first. now is by the database's clock.
func (f *formerTables) hear(relays []lanes.Member, now time.Time) {
	for _, other := range relays {
		if other.Says != nil {
			f.note(relays[0].Says.Types, selfreport.FormerTypes{Types: other.Says.Types, Host: other.Host, Seen: now}, now)
			f.note(relays[0].Says.Types, other.Says.Former, now)
		}
	}
}

func (f *formerTables) note(ours selfreport.Types, table selfreport.FormerTypes, now time.Time) {
	otherVersion := table.Types.Handler == ours.Handler && table.Types.Digest != ours.Digest
	if ours.Digest == "" || !otherVersion || table.Seen.Sub(now) > restartTime { // the clock has stepped back
		return
	}
	at := slices.IndexFunc(*f, func(known selfreport.FormerTypes) bool { return known.Types.Digest == table.Types.Digest })
	if at < 0 {
		*f = append(*f, table)
	} else if table.Seen.After((*f)[at].Seen) {
		(*f)[at].Seen, (*f)[at].Host = table.Seen, table.Host
	}
	slices.SortFunc(*f, func(a, b selfreport.FormerTypes) int { return b.Seen.Compare(a.Seen) })
	*f = (*f)[:min(len(*f), keptTables)]
}

func mayReturn(table selfreport.FormerTypes, now time.Time) bool {
	return now.Sub(table.Seen).Abs() < restartTime
}

// FormerHandlerOf returns the host of the last instance that had a handler for a type.
// awaited says that it may only be restarting.
func (l *Lease) FormerHandlerOf(eventType string) (host string, awaited, found bool) {
	for _, table := range l.former {
		if table.Types.MayHandle(eventType) {
			return table.Host, mayReturn(table, l.connection.Now()), true
		}
	}
	return "", false, false
}

// FormerTypes returns what this relay announces of them.
func (l *Lease) FormerTypes() (table selfreport.FormerTypes) {
	if len(l.former) == 0 || !mayReturn(l.former[0], l.connection.Now()) {
		return table
	}
	table = l.former[0]
	if len(table.Types.Rules) > announcedRules {
		table.Types.Rules = nil
	}
	return table
}
