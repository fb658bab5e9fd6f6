package relaytest

import (
	"net/http"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestRelay_TheReadOnlyTokenScrapesAndCannotAct(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := clitest.StartRelay(t, append(clitest.NewFileDB(t).Migrated(t).Env(), "POSTRIDER_BROKER=stdout:", "POSTRIDER_ADMIN__ACTIONS=true",
		"POSTRIDER_ADMIN__TOKEN_FILE="+clitest.PutFile(t, dir, "full", clitest.Canary), "POSTRIDER_ADMIN__READ_TOKEN_FILE="+clitest.PutFile(t, dir, "reader", clitest.Canary+"-reader")))
	for route, want := range map[string]int{"GET /metrics": http.StatusOK, "POST /api/pause": http.StatusForbidden} {
		method, path, _ := strings.Cut(route, " ")
		request, err := http.NewRequestWithContext(t.Context(), method, "http://"+clitest.AdminAddress(t, r)+path, strings.NewReader("{}"))
		testutil.Must(t, err)
		request.Header = http.Header{"Authorization": {"Bearer " + clitest.Canary + "-reader"}, "Content-Type": {"application/json"}}
		answer, err := http.DefaultClient.Do(request)
		testutil.Must(t, err)
		testutil.Must(t, answer.Body.Close())
		if answer.StatusCode != want {
			t.Errorf("%s: %d, want %d", route, answer.StatusCode, want)
		}
	}
	r.MustStop(t)
}
