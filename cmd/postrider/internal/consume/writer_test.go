package consume

import (
	"context"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/outbox"
)

// countingTable counts two methods. A call of any other one panics.
type countingTable struct {
	*memoryTable
	stores, lookups int
}

func (c *countingTable) Store(ctx context.Context, b dbapi.Batch) ([]int, error) {
	c.stores++
	return c.memoryTable.Store(ctx, b)
}

func (c *countingTable) Claimed(ctx context.Context, owner string, ids []string) ([]string, error) {
	c.lookups++
	return c.memoryTable.Claimed(ctx, owner, ids)
}

func TestWriter_AsksTheDatabaseForEachBatchAndNotForEachMessage(t *testing.T) {
	const batches = 10
	for name, c := range map[string]struct {
		message func(id string) consumer.Delivery
		lookups int // for each batch
	}{
		"CloudEvents": {message: func(id string) (d consumer.Delivery) {
			d.Headers = map[string]string{"ce-specversion": "1.0", "ce-id": id, "ce-source": "urn:shop", "ce-type": "placed", "ce-subject": id}
			return d
		}},
		"plain messages whose ids need evidence": {message: func(id string) consumer.Delivery { return queued(id, "body") }, lookups: 2},
	} {
		chain := newChain()
		table := &countingTable{memoryTable: chain.table}
		chain.Table, chain.positions["log"] = table, 0
		deliveries := make([]consumer.Delivery, batches*batchMessages)
		for i := range deliveries {
			deliveries[i] = c.message(outbox.NewID().String())
			deliveries[i].Position = strconv.Itoa(i)
		}
		chain.receive(t, deliveries...)
		if table.stores != batches || table.lookups != batches*c.lookups || len(table.rows) != len(deliveries) {
			t.Errorf("%s: %d transactions and %d look-ups for %d rows", name, table.stores, table.lookups, len(table.rows))
		}
	}
}

func TestBatchLength_CountsAnAvroValueAsItIsStored(t *testing.T) {
	m := &message{Delivery: plain("avro", "")}
	m.event.Payload = make([]byte, 32<<10)
	if n := batchLength(slices.Repeat([]*message{m}, batchMessages)); n*len(m.event.Payload) > batchBytes {
		t.Errorf("a batch has %d values of %d bytes", n, len(m.event.Payload))
	}
}

// A batch that outlasts its attempt is never stored. A dead letter takes up to four round trips.
func TestBatchLength_LeavesTimeForDeadLettersAtADistance(t *testing.T) {
	const roundTrip = 50 * time.Millisecond
	d := plain("body", "", "ce-specversion", "0.3", "ce-id", "1")
	m := &message{Delivery: d, event: Decoder{}.decode(d)}
	if newChain().rows(m, 0, dbapi.SmallPayload)[0].Cause == "" {
		t.Fatal("the message is no dead letter")
	}
	if n := batchLength(slices.Repeat([]*message{m}, batchMessages)); time.Duration(4*n)*roundTrip > attemptTimeout/2 {
		t.Errorf("a batch has %d dead letters", n)
	}
}
