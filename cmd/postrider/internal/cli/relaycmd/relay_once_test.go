package relaycmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testutil"
)

type reportLine struct {
	Level, Msg, Error, Hint string
	Report                  passReport
}

func lastLogLine(t *testing.T, log string) (line reportLine) {
	t.Helper()
	all := clitest.Lines(log)
	clitest.DecodeJSON(t, all[len(all)-1], &line)
	return line
}

// childPass runs one pass as a library does.
func childPass(t *testing.T, code int, env []string) clitest.Result {
	t.Helper()
	stdin, parent, err := os.Pipe()
	testutil.Must(t, err)
	defer stdin.Close()
	defer parent.Close()
	var out, log testutil.Buffer
	args := []string{"relay", "--once", "--until-stdin-closes", "--log-format", "json", "--broker", "stdout:"}
	exit := clitest.Run(t.Context(), args, stdin, &out, &log, append(env, clitest.SharedHeap))
	r := clitest.Result{Code: exit, Out: out.String(), Errors: log.String()}
	if r.Code != code {
		t.Fatalf("exit %d, want %d\n%s", r.Code, code, r.Shown())
	}
	return r
}

func TestRelayOnce_PrintsTextAfterAJSONLog(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	env := append(d.Env(), "POSTRIDER_LOG__LEVEL=error", "POSTRIDER_ROUTES__0__TOPIC=routed")
	for _, topic := range []string{"routed", "other"} {
		clitest.Must(t, d.Env(), "write", "--topic", topic, "--payload", "1")
	}
	got := clitest.Exits(t, clitest.ExitFailed, env, "relay", "--once", "--log-format", "json", "--broker", "stdout:").Errors
	want := `delivered 1 event
left: database "default": topic other: no route
error: something that is due was not delivered
hint: see "postrider status" and "postrider why"
`
	if !strings.HasSuffix(got, want) || strings.Contains(got, `"report"`) {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestRelayOnce_EndsAChildsJSONLogWithItsReport(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t)
	d.CreateFile(t)
	env := append(d.Env(), "POSTRIDER_LOG__LEVEL=error", "POSTRIDER_ROUTES__0__TOPIC=routed")

	failed := lastLogLine(t, childPass(t, clitest.ExitFailed, env).Errors)
	clitest.Contains(t, failed.Level+" "+failed.Error+" "+failed.Hint, `ERROR database "default"`, "migrate up")

	d.Migrated(t)
	clitest.Must(t, d.Env(), "write", "--topic", "routed", "--payload", "first")
	r := childPass(t, clitest.ExitFine, env)
	clitest.Contains(t, r.Errors, `"msg":"delivered 1 event","report":{"delivered":1,"dropped":0,"dead":0,"left":[]}}`)
	if strings.Contains(r.Out, "report") {
		t.Errorf("the report is among the events: %s", r.Out)
	}

	clitest.Must(t, d.Env(), "write", "--topic", "other", "--payload", "second")
	left := lastLogLine(t, childPass(t, clitest.ExitFailed, env).Errors)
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
