//go:build unix

package manual

import (
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestTables(t *testing.T) {
	t.Parallel()
	openOnPostgres(t, "docs/guides/tables.md").follow()
}

func TestSchemas(t *testing.T) {
	t.Parallel()
	r := openOnPostgres(t, "docs/guides/tenants.md")
	r.save("postrider.yaml", r.block("databases:"))
	r.psql("CREATE SCHEMA tenant_a")
	r.run("postrider migrate up")
	r.follow()
}

func TestBesideARunningRelay(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, page := range []string{"guides/changing-routes", "reference/output"} {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			addr := testenv.UnusedAddr(t)
			r := open(t, "docs/"+page+".md", "127.0.0.1:9464", addr)
			r.run("postrider init --database sqlite:app.db --broker stdout: --migrate")
			r.run("POSTRIDER_ADMIN__LISTEN=" + addr + " postrider relay >relay.log 2>&1 & pid=$!")
			r.await("grep 'lanes gained' relay.log")
			r.follow()
		})
	}
}
