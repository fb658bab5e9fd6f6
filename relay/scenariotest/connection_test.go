package scenariotest

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func TestDrain_SurvivesALoginThatIsRotatedAtItsStart(t *testing.T) {
	t.Parallel()
	for _, refusal := range []error{
		errclass.Misconfigured(errors.New("the user lacks UPDATE")),
		errclass.Trouble(errors.New("permission denied"), "database: missing right"),
		errclass.Trouble(errors.New("wrong password"), "database: login refused"),
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			w.write("orders", []string{"a"}, 5)
			drain := func(refusedFor time.Duration) (relay.DrainReport, error) {
				return w.relay(func(c *relay.Config) {
					c.Databases[0].Store = failingFor(refusedFor, "Open", refusal, w.db.Connect())
				}).Drain(t.Context())
			}
			if _, err := drain(time.Hour); !errors.Is(err, refusal) {
				t.Errorf("%q lasts: %v", refusal, err)
			}
			if report, err := drain(time.Nanosecond); err != nil || report.Delivered != 5 {
				t.Errorf("after %q: delivered %d, %v", refusal, report.Delivered, err)
			}
		})
	}
}
