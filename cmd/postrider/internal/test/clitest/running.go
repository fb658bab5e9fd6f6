//go:build unix

package clitest

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
)

// Running is a relay that runs in this process.
type Running struct {
	Errors *testutil.Buffer
	Stop   func() int // ends it and returns its exit code
}

// StartRelay runs "postrider relay" until the test ends.
func StartRelay(t *testing.T, env []string, args ...string) Running {
	t.Helper()
	return StartCommand(t, env, append([]string{"relay"}, args...)...)
}

// StartCommand runs a command until the test ends.
func StartCommand(t *testing.T, env []string, args ...string) Running {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var out, errors testutil.Buffer
	code := make(chan int, 1)
	env = append([]string{"POSTRIDER_ADMIN__LISTEN=127.0.0.1:0", "POSTRIDER_RELAY__LEASE=2s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=1s"}, env...)
	go func() {
		code <- Run(ctx, args, strings.NewReader(""), &out, &errors, append([]string{SharedHeap}, env...))
	}()
	stopped := false
	r := Running{Errors: &errors, Stop: func() int { cancel(); stopped = true; return <-code }}
	t.Cleanup(func() {
		if !stopped {
			r.Stop()
		}
		SilentOn(t, "postrider "+args[0], out.String()+errors.String())
	})
	return r
}

// MustStop stops the relay, and fails the test unless it exits with 0.
func (r Running) MustStop(t *testing.T) {
	t.Helper()
	if code := r.Stop(); code != ExitFine {
		t.Errorf("exit %d\n%s", code, r.Errors)
	}
}

// WaitFor returns once the relay's log holds the text.
func (r Running) WaitFor(t *testing.T, text string) {
	t.Helper()
	Eventually(t, func() bool { return strings.Contains(r.Errors.String(), text) }, func() string {
		return "no " + text + " in\n" + r.Errors.String()
	})
}

// Eventually waits until ok, and otherwise ends the test with why.
func Eventually(t *testing.T, ok func() bool, why func() string) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !ok(); {
		if time.Now().After(deadline) {
			t.Fatal(why())
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// WithPassword puts another password into a URL.
func WithPassword(t *testing.T, text, password string) string {
	t.Helper()
	u, err := url.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword(u.User.Username(), password)
	return u.String()
}

// AdminAddress waits for the relay's admin server and returns its address.
func AdminAddress(t *testing.T, r Running) string {
	t.Helper()
	r.WaitFor(t, "health checks and metrics")
	return regexp.MustCompile(`http://([^\s"]+)`).FindStringSubmatch(r.Errors.String())[1]
}

// Get returns the status and the body of a page.
func Get(t *testing.T, address string) (int, string) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(address)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(text)
}

// Answers waits until an address answers with a text, and never with a secret.
func Answers(t *testing.T, address, want string) {
	t.Helper()
	var text string
	Eventually(t, func() bool {
		_, text = Get(t, address)
		SilentOn(t, address, text)
		return strings.Contains(text, want)
	}, func() string { return "no " + want + " in " + text })
}
