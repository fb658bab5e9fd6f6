// Package branches holds the rules of [storeapi.Splitter] that are the same for every database. It
// contains no SQL, and leaves all I/O to the stores.
package branches

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/naming"
)

// Record returns the reason that the record of these branches has.
func Record(branches []string) string { return strings.Join(branches, ",") }

// Others returns, in ascending order, the names outside branches for which stored has a copy of
// the topic. stored may repeat topics, and list unrelated ones.
func Others(topic string, branches, stored []string) (names []string) {
	for _, s := range stored {
		if of, name := naming.CutBranch(s); of == topic && name != "" && !slices.Contains(branches, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Range returns bounds, both exclusive, between which the topics of a topic's copies lie in the
// order of bytes.
func Range(topic string) (above, below string) {
	above = naming.CopyTopic(topic, "")
	last := len(above) - 1
	return above, above[:last] + string(above[last]+1)
}

// Digest returns the [storeapi.Ref].Digest of a row with a stored topic: for a copy the first eight
// bytes of the topic's SHA-256, and otherwise 0.
//
// The copies of an event share its event id and generation. If a failover or a restore undoes a
// split, the next one can give a copy's id to another branch. Without the digest, a late settlement
// for the first branch would remove that copy unsent.
func Digest(stored string) uint64 {
	if _, branch := naming.CutBranch(stored); branch == "" {
		return 0
	}
	sum := sha256.Sum256([]byte(stored))
	return binary.BigEndian.Uint64(sum[:])
}
