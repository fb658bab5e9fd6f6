package consumetest

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/prometheus/procfs"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// BenchmarkRebuild lets "postrider consume" fill a read model on PostgreSQL, and then rebuilds it. A
// rebuild's rate counts the whole command. POSTRIDER_BENCH_EVENTS sets the number of events.
func BenchmarkRebuild(b *testing.B) {
	events := rebuildEvents(b)
	fillFarStream := func(b *testing.B, events int) string {
		return testenv.Distant(b, fillStream(b, events), 20*time.Millisecond)
	}
	for source, fill := range map[string]func(*testing.B, int) string{"jetstream": fillStream, "jetstream-20ms": fillFarStream, "kafka": fillTopic} {
		for _, concurrency := range []string{"32", "1"} {
			b.Run(source+"/concurrency="+concurrency, func(b *testing.B) {
				program, from := testenv.Command(b), fill(b, events)
				for b.Loop() {
					r := newConsumeRound(b, inflow{url: from}, int64(events))
					stop := r.startCommand(b, program, true)
					ordinary := r.wait(b)

					r.handled.Store(0)
					took, peak := measureCommand(b, r.rebuildCommand(b, program, "--reset-sql", "TRUNCATE invoices", "--concurrency", concurrency))
					if r.handled.Load() != r.events {
						b.Fatalf("the handler got %d events", r.handled.Load())
					}
					b.ReportMetric(float64(events)/ordinary.Seconds(), "ordinary-events/s")
					b.ReportMetric(took.Seconds(), "command-s")
					b.ReportMetric(ordinary.Seconds()/took.Seconds(), "ratio")
					b.ReportMetric(ordinary.Seconds()/r.wait(b).Seconds(), "ratio-while-applying")
					b.ReportMetric(float64(peak>>20), "command-MiB")
					b.ReportMetric(float64(stop()>>20), "consumer-MiB")
				}
			})
		}
	}
}

// BenchmarkGiveUp times "rebuild --give-up" for a rebuild whose handler fails for every event.
func BenchmarkGiveUp(b *testing.B) {
	for _, entries := range []int{rebuildEvents(b) / 10, rebuildEvents(b)} {
		b.Run(fmt.Sprint("entries=", entries), func(b *testing.B) {
			program, from := testenv.Command(b), fillStream(b, entries)
			for b.Loop() {
				r := newConsumeRound(b, inflow{url: from}, int64(entries))
				stop := r.startCommand(b, program, true)
				r.wait(b)
				rebuild := r.rebuildCommand(b, program, "--reset-sql", "DROP TABLE invoices")
				var said testutil.Buffer
				rebuild.Stdout = &said
				rebuild.Stderr = &said
				testutil.Must(b, rebuild.Start())
				testutil.Within(b, 30*time.Minute, "the consumer has the list", func() bool {
					return strings.Contains(said.String(), "applying the events") || strings.Contains(said.String(), "error")
				})

				took, peak := measureCommand(b, r.rebuildCommand(b, program, "--give-up"))
				restored := r.rows(b, "inbox WHERE consumer = '"+r.name+"'")
				if err := rebuild.Wait(); err == nil || restored != entries {
					b.Fatalf("the rebuild ended with %v, and the inbox has %d entries: %s", err, restored, &said)
				}
				stop()
				b.ReportMetric(took.Seconds(), "command-s")
				b.ReportMetric(float64(peak>>20), "command-MiB")
			}
		})
	}
}

func rebuildEvents(b *testing.B) int {
	events, err := strconv.Atoi(cmp.Or(os.Getenv("POSTRIDER_BENCH_EVENTS"), "100000"))
	testutil.Must(b, err)
	return events
}

func (r *consumeRound) rebuildCommand(b *testing.B, program string, flags ...string) *exec.Cmd {
	args := []string{"rebuild", "--database", r.url, "--consumer", r.name, "--from", r.in.url, "--yes"}
	return exec.CommandContext(b.Context(), program, append(args, flags...)...)
}

func (r *consumeRound) rows(b *testing.B, from string) (n int) {
	testutil.Must(b, r.db.QueryRowContext(b.Context(), "SELECT count(*) FROM "+from).Scan(&n))
	return n
}

// measureCommand asks the running process for its peak memory, because the figure at its exit includes that of its parent.
func measureCommand(b *testing.B, cmd *exec.Cmd) (took time.Duration, peakBytes uint64) {
	var said bytes.Buffer
	cmd.Stdout = &said
	cmd.Stderr = &said
	began := time.Now()
	testutil.Must(b, cmd.Start())
	process, err := procfs.NewProc(cmd.Process.Pid)
	testutil.Must(b, err)
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for tick := time.Tick(50 * time.Millisecond); ; {
		select {
		case <-tick:
			status, _ := process.NewStatus() // it may just have ended
			peakBytes = max(peakBytes, status.VmHWM)
		case err := <-ended:
			if err != nil {
				b.Fatalf("%v: %s", err, &said)
			}
			return time.Since(began), peakBytes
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
