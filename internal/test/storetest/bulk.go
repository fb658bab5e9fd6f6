package storetest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/onetopic"
)

type bulk interface {
	storeapi.Splitter
	storeapi.RecordLister
}

// bulk records some branches, and skips the test unless the store lists records.
func (d *desk) bulk(t testing.TB, wanted map[string][]string) bulk {
	t.Helper()
	b, ok := d.Store.(bulk)
	if !ok {
		t.Skip("this store lists no records")
	}
	setAll(t, b, wanted)
	return b
}

func setAll(t testing.TB, b bulk, wanted map[string][]string) map[string]storeapi.RecordResult {
	t.Helper()
	records := map[string]storeapi.Record{}
	for topic, names := range wanted {
		records[topic] = onetopic.Listing(names)
	}
	results, err := b.SetBranches(t.Context(), records)
	if err != nil {
		t.Fatal(err)
	}
	return results
}

// splitsOf returns a split for each topic, in ascending order.
func splitsOf(rows []storeapi.Row, wanted map[string][]string) (splits []storeapi.Split) {
	for _, topic := range slices.Sorted(maps.Keys(wanted)) {
		s := toAll(ofTopic(rows, topic), wanted[topic]...)
		s.Topic = topic
		splits = append(splits, s)
	}
	return splits
}

var bulkCases = []testcase{
	{"one call splits many topics, each for its own branches, and another finds all their copies", func(t *testing.T, d *desk) {
		wanted, plain := map[string][]string{}, map[string][]string{}
		var rows []storeapi.Row
		for i := range 180 {
			topic := fmt.Sprint(`t"\é`, i%60)
			wanted[topic], plain[topic] = []string{"a", fmt.Sprint("b", i%3)}, nil
			rows = append(rows, event(topic, "k", i))
		}
		b := d.bulk(t, wanted)
		rows = d.write(t, rows...)
		for _, result := range b.Split(t.Context(), splitsOf(rows, wanted)) {
			if err := errors.Join(append(result.Refused, result.Err)...); err != nil {
				t.Fatal(err)
			}
		}
		got, results := d.pending(t), setAll(t, b, plain)
		for topic, names := range wanted {
			for _, name := range names {
				same(t, "copies", ofTopic(got, naming.CopyTopic(topic, name)), copiesFor(name, ofTopic(rows, topic)...))
			}
			if !slices.Equal(results[topic].Waiting, names) {
				t.Errorf("%s waits for %v, want %v", topic, results[topic].Waiting, names)
			}
		}
		if len(got) != 2*len(rows) {
			t.Errorf("%d rows are pending", len(got))
		}
	}},
	{"another record or an earlier row stops only its own topic", func(t *testing.T, d *desk) {
		wanted := map[string][]string{"t": {"a"}, "u": {"a"}, "v": {"a"}, "w": {"b"}}
		b := d.bulk(t, wanted)
		wanted["w"] = []string{"a"}
		earlier := d.write(t, event("u", "k", 0), event("v", "l", 1))
		d.mark(t, earlier[1], storeapi.HeldBlocked, 0)
		var rows []storeapi.Row
		for topic := range wanted {
			rows = append(rows, event(topic, "k", 2), event(topic, "l", 3))
		}
		results := b.Split(t.Context(), splitsOf(d.write(t, rows...), wanted))
		if errors.Join(results[0].Refused...) != nil || outcomes(results[1].Refused) != "es" || outcomes(results[2].Refused) != "se" ||
			!errors.Is(results[3].Err, storeapi.ErrOtherBranches) {
			t.Errorf("results %v", results)
		}
		got := d.pending(t)
		for topic, want := range map[string]int{"t": 2, "u": 1, "v": 1, "w": 0} {
			if copies := ofTopic(got, naming.CopyTopic(topic, "a")); len(copies) != want {
				t.Errorf("%s has %d copies, want %d", topic, len(copies), want)
			}
		}
	}},
	{"one call writes, removes and postpones records", func(t *testing.T, d *desk) {
		b := d.bulk(t, map[string][]string{"gone": {"a"}, "waits": {"a"}, "shrinks": {"a", "b"}})
		d.write(t, copiesFor("a", event("waits", "k", 0), event("shrinks", "k", 1), event("unrecorded", "k", 2))...)
		results := setAll(t, b, map[string][]string{"gone": nil, "waits": {"b"}, "shrinks": {"b"}, "unrecorded": {"b"}, "t": {"c"}})
		if got := fmt.Sprint(results); got != "map[gone:{[] []} shrinks:{[] [a]} t:{[] []} unrecorded:{[a] [a]} waits:{[a] [a]}]" {
			t.Error(got)
		}
		d.hasControls(t, recordOf("c"), onetopic.Listing([]string{"a"}).Control("waits"), onetopic.Listing([]string{"b"}).Control("shrinks"))
	}},
	{"a fetch can leave the records to a look-up, which shows their renewal", func(t *testing.T, d *desk) {
		b := d.bulk(t, map[string][]string{"t": {"a"}, "u": {"b"}})
		for _, kind := range []string{storeapi.ControlBranch, "topic"} { // on both sides of the records
			d.Pause(t, storeapi.Control{Kind: kind, Name: "x", By: "me"})
		}
		for _, peek := range []bool{true, true, false, false} {
			f, err := d.Fetch(t.Context(), storeapi.FetchQuery{WithoutRecords: true, Rows: 10, Bytes: 1 << 20, Peek: peek})
			if err != nil || len(f.Paused) != 2 || slices.ContainsFunc(f.Paused, storeapi.Control.IsRecord) {
				t.Errorf("peek %v: paused %v, %v", peek, f.Paused, err)
			}
		}
		if all, err := b.Records(t.Context(), nil); err != nil || len(all) != 2 {
			t.Errorf("all records: %v, %v", all, err)
		}
		since := func() time.Time {
			some, err := b.Records(t.Context(), []string{"u", "x"})
			if err != nil || len(some) != 1 || some[0].Name != "u" || some[0].Reason != "b" {
				t.Fatalf("the record of u: %v, %v", some, err)
			}
			return some[0].Since
		}
		for first, tries := since(), 0; !since().After(first); tries++ { // a clock may count milliseconds
			if tries == 1000 {
				t.Fatal("the record is not renewed")
			}
			setAll(t, b, map[string][]string{"u": {"b"}})
		}
	}},
}
