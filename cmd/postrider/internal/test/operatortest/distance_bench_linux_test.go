package operatortest

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// BenchmarkCommandsAtADistance times the commands that change events, with the database 2 ms away
// and JetStream local. Each round has a new database, and the metrics are the medians of the rounds'
// rates, relative to that of "relay --once". The log has the times and the memory of each round.
//
// POSTRIDER_BENCH_EVENTS and POSTRIDER_BENCH_BYTES set the number and the size of the events. If
// POSTRIDER_BENCH_BASELINE names another build of the command, the two take turns.
func BenchmarkCommandsAtADistance(b *testing.B) {
	program, baseline := testenv.Command(b), os.Getenv("POSTRIDER_BENCH_BASELINE")
	for _, d := range []struct {
		name   string
		create func(b *testing.B) (address string)
	}{
		{"postgres", func(b *testing.B) string { return testenv.Postgres(b).Database(b) }},
		{"mariadb", func(b *testing.B) string { return testenv.MariaDB(b).Database(b) }},
		{"mysql", func(b *testing.B) string { return testenv.MySQL(b).Database(b) }},
		{"mongodb", func(b *testing.B) string { return direct(b, testenv.MongoDB(b).Database(b)) }},
	} {
		b.Run(d.name, func(b *testing.B) {
			ratios := map[string][]float64{}
			for b.Loop() {
				seconds := timeCommands(b, program, d.create(b))
				for command, took := range seconds {
					ratios[command+"/relay"] = append(ratios[command+"/relay"], seconds["relay"]/took)
				}
				if baseline == "" {
					continue
				}
				for command, took := range timeCommands(b, baseline, d.create(b)) {
					ratios[command+"/baseline"] = append(ratios[command+"/baseline"], took/seconds[command])
				}
			}
			delete(ratios, "relay/relay")
			for name, all := range ratios {
				slices.Sort(all)
				b.ReportMetric(all[len(all)/2], name)
			}
		})
	}
}

// direct keeps MongoDB's driver from connecting to the address that the server announces.
func direct(b *testing.B, address string) string {
	u, err := url.Parse(address)
	testutil.Must(b, err)
	query := u.Query()
	query.Set("directConnection", "true")
	u.RawQuery = query.Encode()
	return u.String()
}

func benchSetting(b *testing.B, name, usual string) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), usual))
	testutil.Must(b, err)
	return n
}

// timeCommands returns the seconds that each command takes, with the start of its process.
func timeCommands(b *testing.B, program, near string) map[string]float64 {
	events, size := benchSetting(b, "POSTRIDER_BENCH_EVENTS", "20000"), benchSetting(b, "POSTRIDER_BENCH_BYTES", "256")
	far, topic := testenv.Distant(b, near, 2*time.Millisecond), rand.Text()
	defer createStream(b, topic)()

	command := func(database string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(b.Context(), program, args...)
		cmd.Env = []string{"POSTRIDER_DATABASE=" + database, "POSTRIDER_BROKER=" + testenv.NATS(b).URL(), "POSTRIDER_ADMIN__LISTEN=off"}
		return cmd
	}
	run := func(cmd *exec.Cmd, want string) {
		if said, err := cmd.CombinedOutput(); err != nil || !bytes.Contains(said, []byte(want)) {
			b.Fatalf("%s: %v\n%s", cmd.Args, err, said)
		}
	}
	file := writeEventLines(b, events, size)
	write := func() { run(command(near, "write", "--topic", topic, "--jsonl", file), "") }

	seconds, report := map[string]float64{}, program
	measure := func(name, want string, args ...string) {
		cmd, began := command(far, args...), time.Now()
		run(cmd, want)
		seconds[name] = time.Since(began).Seconds()
		cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		peakKiB := cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss
		report += fmt.Sprintf("; %s %.2f s (CPU %.2f s, %d MiB)", name, seconds[name], cpu.Seconds(), peakKiB>>10)
	}
	operate := func(name string, args ...string) {
		measure(name, fmt.Sprintf("finished: total=%d done=%[1]d ", events), append(args, "--rate", "0", "--yes")...)
	}

	run(command(near, "migrate", "up"), "")
	write()
	measure("relay", "", "relay", "--once")
	operate("replay", "replay", "--all")
	run(command(near, "relay", "--once"), "")
	operate("prune", "prune", "--until", "0s")
	write()
	operate("cancel", "cancel", "--all")
	operate("dead-retry", "dead", "retry", "--all")
	b.Log(report)
	return seconds
}

// writeEventLines returns a file for "write --jsonl", with events on 10,000 keys.
func writeEventLines(b *testing.B, events, size int) (path string) {
	file, err := os.CreateTemp(b.TempDir(), "events")
	testutil.Must(b, err)
	payload := strings.Repeat("x", size-len(`""`))
	for n := range events {
		_, err := fmt.Fprintf(file, `{"key": "k%d", "type": "placed", "payload": %q}`+"\n", n%10_000, payload)
		testutil.Must(b, err)
	}
	testutil.Must(b, file.Close())
	return file.Name()
}

func createStream(b *testing.B, subject string) (remove func()) {
	conn, err := natsgo.Connect(testenv.NATS(b).URL())
	testutil.Must(b, err)
	js, err := jetstream.New(conn)
	testutil.Must(b, err)
	_, err = js.CreateStream(b.Context(), jetstream.StreamConfig{Name: subject, Subjects: []string{subject}})
	testutil.Must(b, err)
	return func() {
		testutil.Must(b, js.DeleteStream(b.Context(), subject))
		conn.Close()
	}
}
