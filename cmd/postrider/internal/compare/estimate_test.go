//go:build linux

package compare

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"syscall"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/postrider/postrider/cmd/postrider/internal/size"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// The figures that put the estimates of "postrider size" beside the sustained load.
const (
	fetchTime       figure = "fetch_ms"
	aloneEstimate   figure = "estimated_wait_ms"
	severalFetch    figure = "several_relays_fetch_ms"
	severalEstimate figure = "several_relays_estimated_wait_ms"
)

// restartWithMetrics replaces Postrider's relay by one with an admin listener.
func (r *run) restartWithMetrics() {
	r.check(r.relay.Process.Signal(syscall.SIGTERM))
	<-r.ended
	r.admin = testenv.UnusedAddr(r.t)
	r.startRelay()
	testutil.Eventually(r.t, "the relay to listen", func() bool {
		conn, err := net.Dial("tcp", r.admin)
		return err == nil && conn.Close() == nil
	})
}

// fetchTotals are the sum and the count of the metric outbox_fetch_seconds.
type fetchTotals struct{ seconds, count float64 }

// fetches returns zero if the relay serves no metrics.
func (r *run) fetches() (all fetchTotals) {
	if r.admin == "" {
		return all
	}
	response, err := http.Get("http://" + r.admin + "/metrics")
	r.check(err)
	defer response.Body.Close()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(response.Body)
	r.check(err)
	for _, m := range families["outbox_fetch_seconds"].GetMetric() {
		all.seconds += m.GetHistogram().GetSampleSum()
		all.count += float64(m.GetHistogram().GetSampleCount())
	}
	return all
}

// estimate returns the median wait in milliseconds that "postrider size" predicts for the steady load.
func (r *run) estimate(fetchMS float64, relays int) float64 {
	cmd := exec.Command(r.postrider, "size", "--json", "--rate", fmt.Sprint(*rateFlag), "--relays", fmt.Sprint(relays), "--fetch", fmt.Sprintf("%.3fms", fetchMS))
	if r.c.mysql {
		cmd.Args = append(cmd.Args, "--read", "tail")
	} else if r.c.mongo {
		cmd.Args = append(cmd.Args, "--read", size.ReadStream)
	}
	cmd.Env = r.environment()
	out, err := cmd.Output()
	r.check(err)
	var e size.Estimate
	r.check(json.Unmarshal(out, &e))
	return 1000 * e.WaitSeconds
}
