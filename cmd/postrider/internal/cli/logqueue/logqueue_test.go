package logqueue

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// reader takes lines once open is closed.
type reader struct {
	open chan struct{}
	err  error
	text strings.Builder
}

func (r *reader) Write(line []byte) (int, error) {
	<-r.open
	if r.err != nil {
		return 0, r.err
	}
	return r.text.Write(line)
}

func notice(n int) []byte { return fmt.Appendf(nil, "dropped %d\n", n) }

func TestQueue_KeepsTheLastLinesAndCountsTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const kept = maxBytes / 1024
		line := func(n int) string { return fmt.Sprintf("%01023d\n", n) }
		r := &reader{open: make(chan struct{})}
		q, began := New(r, notice), time.Now()
		fmt.Fprintln(q, "first")
		synctest.Wait()
		for n := range 10 * kept {
			fmt.Fprint(q, line(n))
		}
		q.Flush(time.Second)
		close(r.open)
		q.Flush(time.Hour)
		want := []string{"first\n", string(notice(9 * kept))}
		for n := range kept {
			want = append(want, line(9*kept+n))
		}
		if r.text.String() != strings.Join(want, "") || time.Since(began) != time.Second {
			t.Errorf("after %v, the log has %d bytes: %.40q", time.Since(began), r.text.Len(), r.text.String())
		}
	})
}

func TestQueue_CountsWhatTheOutputRefuses(t *testing.T) {
	r := &reader{open: make(chan struct{}), err: io.ErrClosedPipe}
	close(r.open)
	q := New(r, notice)
	fmt.Fprintln(q, "a")
	fmt.Fprintln(q, "b")
	q.Flush(time.Minute)
	r.err = nil
	fmt.Fprintln(q, "c")
	fmt.Fprintln(q, "d")
	q.Flush(time.Minute)
	if got := r.text.String(); got != "dropped 2\nc\nd\n" {
		t.Errorf("the log is %q", got)
	}
}
