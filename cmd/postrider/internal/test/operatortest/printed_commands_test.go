package operatortest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestPrintedCommands_SelectTheSameOutbox(t *testing.T) {
	t.Parallel()
	a, b := clitest.NewFileDB(t).Migrated(t), clitest.NewFileDB(t).Migrated(t)
	schedule := strings.Fields("write --topic orders --payload 1 --at 24h")
	clitest.Must(t, a.Env(), schedule...)
	id := strings.TrimSpace(clitest.Must(t, b.Env(), schedule...))
	file := clitest.PutFile(t, t.TempDir(), "b.yaml", fmt.Sprintf("databases: [{name: a, url: %q}, {name: b, url: %q}]", a.URL, b.URL))
	flags := " --config " + file + " --only b"

	clitest.Contains(t, clitest.Must(t, nil, "status", "--config", file), "postrider cancel --id ID"+flags+"\n", `"postrider relay --config `+file+`"`)
	clitest.Contains(t, clitest.Must(t, b.Env(), "why", "1"), `"postrider cancel --id `+id+`"`)
	clitest.Contains(t, clitest.Must(t, nil, "why", id, "--database", b.URL), `"postrider cancel --id `+id+` --database `+b.URL+`"`)
	clitest.Exits(t, clitest.ExitMistake, b.Env(), "cancel", "--id", id, "--database", "URL")
	clitest.Contains(t, clitest.Fails(t, b.Env(), "skip", id), "postrider cancel")

	b.Exec(t, "UPDATE outbox SET held = 'blocked', available_at = NULL")
	clitest.Contains(t, clitest.Must(t, nil, "why", id, "--config", file), `"postrider retry --id `+id+flags+`"`, `"postrider skip --id `+id+flags+`"`)
	clitest.Must(t, nil, strings.Fields("skip --id "+id+flags)...)
	clitest.Contains(t, clitest.Must(t, a.Env(), "status"), "scheduled 1, dead 0")
	clitest.Contains(t, clitest.Must(t, b.Env(), "status"), "scheduled 0, dead 1")
}

func TestPrintedCommands_CoverEachSchema(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	env := clitest.SchemasEnv(t, d.URL, `databases: [{name: shop, schema: "tenant_*"}]`)
	d.Exec(t, `CREATE SCHEMA tenant_a; CREATE SCHEMA tenant_b`)
	clitest.Must(t, env, "migrate", "up")
	var want []string
	for _, only := range []string{"shop/tenant_a", "shop/tenant_b"} {
		for _, topic := range []string{"orders", "bills", "mistake"} {
			clitest.Must(t, env, "write", "--only", only, "--topic", topic, "--payload", "1", "--at", "24h")
		}
		clitest.Must(t, env, "cancel", "--only", only, "--topic", "mistake")
		clitest.Contains(t, clitest.Must(t, env, "why", "1"), " --only "+only+`"`)
		want = append(want, "events --state dead --only "+only, "events --state scheduled --only "+only)
	}
	// Status prints no command for cancelled events.
	d.Exec(t, `UPDATE tenant_a.outbox_dead SET cause_class = 'rejected'; UPDATE tenant_b.outbox_dead SET cause_class = 'rejected'`)
	out := clitest.Must(t, env, "status")
	for _, command := range want {
		if strings.Count(out, command) != 1 {
			t.Errorf("want %q once in:\n%s", command, out)
		}
	}
}

func TestIncident_PoisonEventAtAQuietWebhook(t *testing.T) {
	t.Parallel()
	in := newIncident(t, clitest.NewFileDB(t))
	id := in.write("orders", "a", "poison")
	in.write("orders", "a", "behind")
	clitest.StartRelay(t, in.env)
	in.begin(`^Delivery is interrupted\. .*500`)
	clitest.Contains(t, in.follow("why"), id, "500")
	clitest.Contains(t, in.follow("cancel --id"), id, "done=1")
	in.ends(allClear, "behind")
}
