package relaycmd

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/exit"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

func TestHealth_SucceedsOnlyForAHealthyAnswer(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/outbox/healthz" {
			http.Error(w, "a loop is stuck"+strings.Repeat(".", 10*maxHealthAnswer), http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	listen := "POSTRIDER_ADMIN__LISTEN=" + server.Listener.Addr().String()
	off := []string{"POSTRIDER_ADMIN__LISTEN=off"}

	clitest.Contains(t, clitest.Must(t, []string{listen, "POSTRIDER_ADMIN__BASE_PATH=/outbox"}, "health"), "ok")
	clitest.Contains(t, clitest.Must(t, off, "health", server.URL+"/outbox/healthz"), "ok")

	complaint := clitest.Exits(t, exit.Failed, []string{listen}, "health").Errors
	clitest.Contains(t, complaint, "/healthz answers 503", "a loop is stuck")
	if len(complaint) > 2*maxHealthAnswer {
		t.Errorf("the error has %d bytes", len(complaint))
	}
	clitest.Complains(t, []string{"POSTRIDER_ADMIN__LISTEN=" + clitest.ClosedPort(t)}, exit.Failed, []string{"refused", "admin.listen"}, "health")
	clitest.Complains(t, off, exit.Usage, []string{"admin.listen is off"}, "health")
	clitest.Complains(t, off, exit.Usage, []string{"not an http:// URL"}, "health", "readyz")
}
