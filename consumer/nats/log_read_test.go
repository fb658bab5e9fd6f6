package nats_test

import (
	"crypto/rand"
	mathrand "math/rand/v2"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/consumer/nats"
	"github.com/postrider/postrider/internal/receive/sourcelog"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestLog_ReadsEachMessageOnceWhereDensityAndSizeChange(t *testing.T) {
	t.Parallel()
	url, name, r := sharedServer(t), rand.Text(), mathrand.New(mathrand.NewPCG(1, 2))
	js := connect(t, url)
	makeStream(t, js, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".*"}})
	_, err := js.CreateConsumer(t.Context(), name, jetstream.ConsumerConfig{Durable: "billing", FilterSubjects: []string{name + ".a", name + ".b"}})
	testutil.Must(t, err)
	var want []int64
	for _, part := range []struct{ messages, oneIn, size int }{{1500, 1, 10}, {900, 30, 10}, {600, 1, 10}, {12, 1, 300_000}, {900, 3, 10}, {200, 1000, 10}} {
		for range part.messages {
			subject := ".other"
			if r.IntN(part.oneIn) == 0 {
				subject = []string{".a", ".b"}[r.IntN(2)]
			}
			ack, err := js.Publish(t.Context(), name+subject, make([]byte, part.size))
			if testutil.Must(t, err); subject != ".other" {
				want = append(want, int64(ack.Sequence))
			}
		}
	}
	client, err := nats.New(nats.Config{URL: url, Stream: name, Consumer: "billing"})
	testutil.Must(t, err)
	defer func() { testutil.Must(t, client.Close(t.Context())) }()
	log := client.Log()
	all, err := log.Partitions(t.Context())
	testutil.Must(t, err)

	for limit, to := range map[int]int64{1000: all[0].End, 100: want[len(want)-5], 7: 1700} {
		var got []int64
		longest := 0
		for from := int64(1); from < to; {
			records, next, err := log.Read(t.Context(), all[0], from, to, limit)
			size := 0
			for _, record := range records {
				got, size = append(got, record.Offset), size+len(record.Delivery.Payload)
			}
			if err != nil || next <= from || next > to || len(records) > limit || size > sourcelog.ReadBytes+300_000 {
				t.Fatalf("limit %d: %d messages with %d bytes in [%d, %d), %v", limit, len(records), size, from, next, err)
			}
			from, longest = next, max(longest, len(records))
		}
		if end, _ := slices.BinarySearch(want, to); !slices.Equal(got, want[:end]) || longest < limit/2 {
			t.Errorf("limit %d: read %d of %d messages, at most %d at once", limit, len(got), end, longest)
		}
	}
}
