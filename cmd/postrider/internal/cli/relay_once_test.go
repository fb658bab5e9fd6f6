package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
)

type reportLine struct {
	Level, Msg, Error, Hint string
	Report                  passReport
}

func lastLogLine(t *testing.T, log string) (line reportLine) {
	t.Helper()
	all := lines(log)
	decodeJSON(t, all[len(all)-1], &line)
	return line
}

func TestRelayOnce_EndsAJSONLogWithItsReport(t *testing.T) {
	t.Parallel()
	d := newFileDB(t)
	d.createFile(t)
	env := append(d.env(), "POSTRIDER_LOG__LEVEL=error", "POSTRIDER_ROUTES__0__TOPIC=routed")
	once := []string{"relay", "--once", "--log-format", "json", "--broker", "stdout:"}

	failed := lastLogLine(t, exits(t, exitFailed, env, once...).errors)
	contains(t, failed.Level+" "+failed.Error+" "+failed.Hint, `ERROR database "default"`, "migrate up")

	d.migrated(t)
	must(t, d.env(), "write", "--topic", "routed", "--payload", "first")
	r := exits(t, exitFine, env, once...)
	contains(t, r.errors, `"msg":"delivered 1 event","report":{"delivered":1,"dropped":0,"dead":0,"left":[]}}`)
	if strings.Contains(r.out, "report") {
		t.Errorf("the report is among the events: %s", r.out)
	}

	must(t, d.env(), "write", "--topic", "other", "--payload", "second")
	left := lastLogLine(t, exits(t, exitFailed, env, once...).errors)
	if got, want := fmt.Sprint(left.Level, left.Error, left.Report.Left), "WARN[{default topic other no route}]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRelayOnce_AnInterruptionHidesNoFailure(t *testing.T) {
	t.Parallel()
	down, stopped := errors.New(`database "a": down`), fmt.Errorf(`database "b": %w`, context.Canceled)
	if err := withoutCancellation(errors.Join(errors.Join(down, stopped), context.Canceled)); err == nil || err.Error() != down.Error() {
		t.Errorf("got %v, want %v", err, down)
	}
	if err := withoutCancellation(errors.Join(nil, context.Canceled)); err != nil {
		t.Errorf("got %v", err)
	}
}
