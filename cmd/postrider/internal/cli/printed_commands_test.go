package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
)

func TestPrintedCommands_SelectTheSameOutbox(t *testing.T) {
	t.Parallel()
	a, b := newFileDB(t).migrated(t), newFileDB(t).migrated(t)
	schedule := strings.Fields("write --topic orders --payload 1 --at 24h")
	must(t, a.env(), schedule...)
	id := strings.TrimSpace(must(t, b.env(), schedule...))
	file := putFile(t, t.TempDir(), "b.yaml", fmt.Sprintf("databases: [{name: a, url: %q}, {name: b, url: %q}]", a.url, b.url))
	flags := " --config " + file + " --only b"

	contains(t, must(t, nil, "status", "--config", file), "postrider cancel --id ID"+flags+"\n", `"postrider relay --config `+file+`"`)
	contains(t, must(t, b.env(), "why", "1"), `"postrider cancel --id `+id+`"`)
	contains(t, must(t, nil, "why", id, "--database", b.url), `"postrider cancel --id `+id+` --database URL"`)
	exits(t, exitMistake, b.env(), "cancel", "--id", id, "--database", "URL")
	contains(t, fails(t, b.env(), "skip", id), "postrider cancel")

	b.exec(t, "UPDATE outbox SET held = 'blocked', available_at = NULL")
	contains(t, must(t, nil, "why", id, "--config", file), `"postrider retry --id `+id+flags+`"`, `"postrider skip --id `+id+flags+`"`)
	must(t, nil, strings.Fields("skip --id "+id+flags)...)
	contains(t, must(t, a.env(), "status"), "scheduled 1, dead 0")
	contains(t, must(t, b.env(), "status"), "scheduled 0, dead 1")
}

func TestPrintedCommands_CoverEachSchema(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	env := schemasEnv(t, d.url, `databases: [{name: shop, schema: "tenant_*"}]`)
	d.exec(t, `CREATE SCHEMA tenant_a; CREATE SCHEMA tenant_b`)
	must(t, env, "migrate", "up")
	var want []string
	for _, only := range []string{"shop/tenant_a", "shop/tenant_b"} {
		for _, topic := range []string{"orders", "bills", "mistake"} {
			must(t, env, "write", "--only", only, "--topic", topic, "--payload", "1", "--at", "24h")
		}
		must(t, env, "cancel", "--only", only, "--topic", "mistake")
		contains(t, must(t, env, "why", "1"), " --only "+only+`"`)
		want = append(want, "events --state dead --only "+only, "events --state scheduled --only "+only)
	}
	out := must(t, env, "status")
	for _, command := range want {
		if strings.Count(out, command) != 1 {
			t.Errorf("want %q once in:\n%s", command, out)
		}
	}
}

func TestIncident_PoisonEventAtAQuietWebhook(t *testing.T) {
	t.Parallel()
	in := newIncident(t, newFileDB(t))
	id := in.write("orders", "a", "poison")
	in.write("orders", "a", "behind")
	startRelay(t, in.env)
	in.begin(`^Delivery is interrupted\. .*500`)
	contains(t, in.follow("why"), id, "500")
	contains(t, in.follow("cancel --id"), id, "done=1")
	in.ends(oneDeadLetter, "behind")
}
