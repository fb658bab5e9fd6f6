package branchrecord

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// A permission is a retirement with a time limit, which binds no route that still has the branch. It
// only lets other routes leave the branch out.
//
// It is in the record, so that the one write which ends the branch also uses the permission up.

// PermissionLife bounds a permission, or an outdated file could use it a month later.
const PermissionLife = time.Hour

const untilMark = ":until:"

// Permission returns the two entries of a permission.
func Permission(name string, until time.Time) []string {
	return []string{Retired(name), Retired(name + untilMark + strconv.FormatInt(until.Unix(), 10))}
}

// Permissions returns when the permissions of a record end, by branch.
func Permissions(record string) map[string]time.Time {
	if !strings.Contains(record, untilMark) {
		return nil
	}
	all := map[string]time.Time{}
	for entry := range strings.SplitSeq(record, ",") {
		name, until, _ := strings.Cut(strings.TrimSuffix(entry, retiredMark), untilMark)
		if seconds, err := strconv.ParseInt(until, 10, 64); err == nil && Has(record, Retired(name)) {
			all[name] = time.Unix(seconds, 0)
		}
	}
	return all
}

// Activate returns a record without the retirement or the permission of a branch.
func Activate(record, name string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(record, ","), func(entry string) bool {
		return entry == Retired(name) || strings.HasPrefix(entry, name+untilMark)
	}), ",")
}

// At returns what a record says at some time by the database's clock: it lacks the permissions that have ended.
func At(record string, now time.Time) string {
	for name, until := range Permissions(record) {
		if !now.Before(until) {
			record = Activate(record, name)
		}
	}
	return record
}
