package storetest

import (
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

var retentionCases = []testcase{
	{"without a retention of their own, dead letters outlive the history", func(t *testing.T, d *desk) {
		if d.Caps.NoRetention == nil {
			t.Skip("no such store")
		}
		rows := d.write(t, events("t", "k", 2)...)
		// The dead letter comes first, so that it is at least as old as the history that expires.
		d.settle(t, storeapi.Settlement{Dead: []storeapi.Death{{Ref: rows[0].Ref, Class: "c", Cause: "c"}}})
		d.settle(t, storeapi.Settlement{Delivered: refs(rows[1:])})
		forgetful := d.Caps.NoRetention(t)
		eventually(t, "the history is gone", func() bool {
			keepAll(t, forgetful)
			return len(d.Look(t).Delivered) == 0
		})
		if dead := d.Look(t).Dead; len(dead) != 1 {
			t.Errorf("%d dead letters, want 1", len(dead))
		}
	}},
}
