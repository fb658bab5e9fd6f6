//go:build unix

package adopt

import (
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/capture/capturetest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// MySQL copies each JSON value that a statement reads into its sort buffer, which has 256 KiB.
func TestSample_IsInOrderDespiteALargePayload(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "mysql")
	d.Exec(`CREATE TABLE ev (id char(1) PRIMARY KEY, topic varchar(9), payload json, created_at datetime);
		INSERT INTO ev VALUES ('a', 'newer', JSON_ARRAY(REPEAT('x', 400000)), '2020-01-02'), ('b', 'older', '1', '2020-01-01')`)
	ev, err := Look(t.Context(), d.SQL, outbox.MySQL, "", "ev")
	testutil.Must(t, err)
	testutil.Must(t, ev.Survey(t.Context(), d.SQL, Answers{}, true))
	if s := ev.Sample; s.Ordered != 2 || s.Rows[0]["topic"] != "older" {
		t.Errorf("the sample is %+v", s)
	}
}
