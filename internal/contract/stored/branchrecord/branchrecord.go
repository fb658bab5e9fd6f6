// Package branchrecord is the text of the record of a topic's branches: a sorted list of entries with
// commas between them. Each branch has its name as an entry, and a retired one has a second entry
// that says so.
package branchrecord

import (
	"slices"
	"strings"
)

// retiredMark has a character that no name has.
const retiredMark = ":retired"

// Retired returns the entry which says that a branch is retired.
func Retired(name string) string { return name + retiredMark }

// With returns a list in the form of a record, with or without an entry.
func With(list, entry string, present bool) string {
	entries := slices.DeleteFunc(strings.Split(list, ","), func(other string) bool { return other == "" || other == entry })
	if present {
		entries = append(entries, entry)
	}
	slices.Sort(entries)
	return strings.Join(entries, ",")
}

// Has reports whether such a list has an entry.
func Has(list, entry string) bool { return slices.Contains(strings.Split(list, ","), entry) }

// Names returns the branches of a record, retired or not. All other entries end like a retirement.
func Names(record string) []string {
	return slices.DeleteFunc(strings.Split(record, ","), func(entry string) bool {
		return entry == "" || strings.HasSuffix(entry, retiredMark)
	})
}

// Active returns the branches of a record that take new events.
func Active(record string) []string {
	entries := strings.Split(record, ",")
	return slices.DeleteFunc(Names(record), func(name string) bool { return slices.Contains(entries, Retired(name)) })
}

// Lacked returns the branches that take new events by a record and that a route does not name.
func Lacked(record string, named func(branch string) bool) []string {
	return slices.DeleteFunc(Active(record), named)
}

// NeedsDrain reports whether a change of a record's entries must wait for the copies of other branches:
// if it removes the record or adds a branch. A retirement adds none.
func NeedsDrain(recorded, wanted []string) bool {
	return len(wanted) == 0 || slices.ContainsFunc(wanted, func(entry string) bool {
		return !strings.HasSuffix(entry, retiredMark) && !slices.Contains(recorded, entry)
	})
}
