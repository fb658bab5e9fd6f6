package operatortest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestStatus_NamesARelayThatIsCutOffFromOneDatabase(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	blog, shop := clitest.NewFileDB(t).Migrated(t), clitest.NewPG(t).Migrated(t)
	proxy := testenv.Proxy(t, shop.PG.Addr())
	env := func(url string) []string {
		text := fmt.Sprintf("databases: [{name: blog, url: %q}, {name: shop, url: %q}]\nbrokers: [{url: 'stdout:'}]", blog.URL, url)
		return []string{"POSTRIDER_CONFIG=" + clitest.PutFile(t, t.TempDir(), "postrider.yaml", text)}
	}
	direct := env(shop.URL)
	await := func(want bool) {
		t.Helper()
		var status string
		clitest.Eventually(t, func() bool {
			status = clitest.Program(t, direct, "status").Out
			return strings.Contains(status, `cannot use database "shop"`) == want
		}, func() string { return status })
	}
	clitest.StartRelay(t, direct)
	clitest.AwaitRows(t, shop, clitest.StartRelay(t, env(proxy.URL(t, shop.URL))), "outbox_relay", 2)
	proxy.Refuse()
	await(true)
	proxy.Resume()
	await(false)
}
