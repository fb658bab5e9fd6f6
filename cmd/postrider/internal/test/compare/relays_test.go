//go:build linux

package compare

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/prometheus/procfs"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// shippedRelays is how many relays the Helm chart runs by default.
const shippedRelays = 2

// lanes is how many lanes an outbox has.
const lanes = 256

// A process is one relay of a run.
type process struct {
	*exec.Cmd
	log   string
	admin string        // where Postrider serves its metrics
	ended chan struct{} // closed when it has exited
}

// startRelays starts all relays of the contestant.
func (r *run) startRelays() {
	count := 1
	if r.c.ours {
		count = shippedRelays
	}
	for i := range count {
		p := &process{Cmd: r.c.relay(r), log: filepath.Join(r.dir, fmt.Sprintf("relay-%d.log", i)), admin: testenv.UnusedAddr(r.t), ended: make(chan struct{})}
		output, err := os.Create(p.log)
		r.check(err)
		p.Env = append(r.environment(), "POSTRIDER_ADMIN__LISTEN="+p.admin)
		p.Dir, p.Stdout, p.Stderr, p.SysProcAttr = r.dir, output, output, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		r.check(p.Start())
		r.relays = append(r.relays, p)
		go func() {
			defer close(p.ended)
			defer output.Close()
			_ = p.Wait() // a relay ends by a signal, or await reports it
		}()
	}
}

// environment leaves out the variables that would change Postrider's settings.
func (r *run) environment() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "POSTRIDER_") })
}

func (r *run) signalRelays(s syscall.Signal) {
	for _, p := range r.relays {
		r.check(p.Process.Signal(s))
	}
}

// replaceRelays lets the relays finish their work, and starts new ones.
func (r *run) replaceRelays() {
	r.signalRelays(syscall.SIGTERM)
	for _, p := range r.relays {
		<-p.ended
	}
	r.relays = nil
	r.startRelays()
}

// readyRelays starts the relays, unless they run.
func (r *run) readyRelays() {
	if r.relays == nil {
		r.startRelays()
	}
	r.await("the relays to answer and own all lanes", func() bool {
		m, err := r.metrics()
		return !r.c.ours || err == nil && m.lanes == lanes
	})
}

func (r *run) stopRelays() {
	for _, p := range r.relays {
		_ = p.Process.Kill() // it may have ended
		if <-p.ended; r.t.Failed() {
			text, _ := os.ReadFile(p.log)
			r.t.Logf("end of %s:\n%s", filepath.Base(p.log), text[max(0, len(text)-4000):])
		}
	}
	if r.relays != nil {
		r.relays = nil
		r.database.releaseLog()
	}
}

func (r *run) relaysCPU() (sum time.Duration) {
	for _, p := range r.relays {
		sum += r.cpu(p.Process.Pid)
	}
	return sum
}

// peakMiB adds up the peaks of the processes, as if each had a machine of its own.
func (r *run) peakMiB() (sum float64) {
	for _, p := range r.relays {
		proc, err := procfs.NewProc(p.Process.Pid)
		r.check(err)
		status, err := proc.NewStatus()
		r.check(err)
		sum += float64(status.VmHWM) / (1 << 20)
	}
	return sum
}

// metrics are sums over the relays of Postrider.
type metrics struct {
	lanes  float64
	owners int // the relays that have a lane
	tried  int // those that have delivered an event
}

// metrics returns zero for the other contestants.
func (r *run) metrics() (all metrics, _ error) {
	if !r.c.ours {
		return all, nil
	}
	for _, p := range r.relays {
		if err := all.add(p.admin); err != nil {
			return all, err
		}
	}
	return all, nil
}

func (all *metrics) add(address string) error {
	response, err := http.Get("http://" + address + "/metrics")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(response.Body)
	for _, m := range families["outbox_delivered_total"].GetMetric() {
		if m.GetCounter().GetValue() > 0 {
			all.tried++
			break
		}
	}
	for _, m := range families["outbox_lanes"].GetMetric() {
		if owned := m.GetGauge().GetValue(); owned > 0 {
			all.lanes, all.owners = all.lanes+owned, all.owners+1
		}
	}
	return err
}

func TestRelays_AreAsManyAsTheChartRuns(t *testing.T) {
	t.Parallel()
	values, err := os.ReadFile("../../../../../deploy/helm/postrider/values.yaml")
	testutil.Must(t, err)
	if !strings.Contains(string(values), fmt.Sprintf("\nreplicas: %d\n", shippedRelays)) {
		t.Errorf("the chart's default is not %d replicas", shippedRelays)
	}
}
