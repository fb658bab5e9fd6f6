package consumetest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	natsgo "github.com/nats-io/nats.go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// BenchmarkRebuild lets "postrider consume" fill a read model on PostgreSQL, and then rebuilds it. A
// rebuild's rate counts the whole command. POSTRIDER_BENCH_EVENTS sets the number of events.
func BenchmarkRebuild(b *testing.B) {
	events, err := strconv.Atoi(cmp.Or(os.Getenv("POSTRIDER_BENCH_EVENTS"), "100000"))
	testutil.Must(b, err)
	for source, fill := range map[string]func(*testing.B, int) string{"jetstream": fillStream, "kafka": fillTopic} {
		for _, concurrency := range []string{"32", "1"} {
			b.Run(source+"/concurrency="+concurrency, func(b *testing.B) {
				program, from := testenv.Command(b), fill(b, events)
				for b.Loop() {
					r := newConsumeRound(b, inflow{url: from}, int64(events))
					stop := r.startCommand(b, program, true)
					ordinary := r.wait(b)

					r.handled.Store(0)
					b.ResetTimer()
					cmd := exec.CommandContext(b.Context(), program, "rebuild", "--database", r.url, "--consumer", r.name, "--from", from,
						"--reset-sql", "TRUNCATE invoices", "--concurrency", concurrency, "--yes")
					if said, err := cmd.CombinedOutput(); err != nil || r.handled.Load() != r.events {
						b.Fatalf("%v, after %d events: %s", err, r.handled.Load(), said)
					}
					b.ReportMetric(float64(events)/ordinary.Seconds(), "ordinary-events/s")
					b.ReportMetric(ordinary.Seconds()/b.Elapsed().Seconds(), "ratio")
					b.ReportMetric(ordinary.Seconds()/r.wait(b).Seconds(), "ratio-while-applying")
					b.ReportMetric(float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss>>10), "command-MiB")
					b.ReportMetric(float64(stop()>>20), "consumer-MiB")
				}
			})
		}
	}
}

var benchPayload = []byte(strings.Repeat("x", 256))

func benchAttributes(n int) map[string]string {
	return map[string]string{"specversion": "1.0", "id": outbox.NewID().String(), "source": "urn:shop", "type": "placed", "subject": fmt.Sprint("k", n%10_000)}
}

// fillStream returns the URL of a new source with events on 10,000 keys.
func fillStream(b *testing.B, events int) string {
	in := newInflow(b)
	for n := range events {
		m := natsgo.NewMsg(in.stream + ".orders")
		m.Data = benchPayload
		for name, value := range benchAttributes(n) {
			m.Header.Set("ce-"+name, value)
		}
		_, err := in.js.PublishMsgAsync(m)
		testutil.Must(b, err)
		if n%1000 == 999 || n == events-1 {
			<-in.js.PublishAsyncComplete()
		}
	}
	return in.url
}

func fillTopic(b *testing.B, events int) string {
	address, topic := testenv.Kafka(b).Addr(), outbox.NewID().String()
	createTopic(b, address, topic)
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	testutil.Must(b, err)
	defer client.Close()
	for n := range events {
		attributes := benchAttributes(n)
		record := &kgo.Record{Topic: topic, Key: []byte(attributes["subject"]), Value: benchPayload}
		for name, value := range attributes {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: "ce_" + name, Value: []byte(value)})
		}
		client.Produce(b.Context(), record, func(_ *kgo.Record, err error) {
			if err != nil {
				b.Error(err)
			}
		})
	}
	testutil.Must(b, client.Flush(b.Context()))
	return fmt.Sprintf("kafka://%s?topic=%s", address, topic)
}
