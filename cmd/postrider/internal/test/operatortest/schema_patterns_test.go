package operatortest

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
)

func TestSchemas_S51_FromMigrationToDelivery(t *testing.T) {
	t.Parallel()
	const yaml = `
databases: [{name: shop, schema: "tenant_*"}]
routes: [{database: shop, schema: "*_a", destination: "{schema}.{topic}"}, {schema: tenant_b}]`
	d := clitest.NewPG(t)
	relayRole, writerRole, monitorRole := d.PG.Role(t, ""), d.PG.Role(t, ""), d.PG.Role(t, "")
	as := func(role string) []string { return clitest.SchemasEnv(t, testenv.As(t, d.URL, role), yaml) }
	owner, relayer := clitest.SchemasEnv(t, d.URL, yaml), as(relayRole)
	clitest.Contains(t, clitest.Fails(t, relayer, "relay", "--once"), "hub", "migrate up")

	d.Exec(t, `CREATE SCHEMA tenant_a`)
	clitest.Contains(t, clitest.Must(t, owner, "migrate", "up"), `shop/postrider"`, `shop/tenant_a": ran attachment`)
	d.Exec(t, `CREATE SCHEMA tenant_b; CREATE SCHEMA tenant_c`)
	clitest.Contains(t, clitest.Must(t, owner, "migrate", "up", "--schema", "tenant_b"), "attachment")
	clitest.Must(t, d.Env(), "migrate", "up", "--schema", "tenant_c") // knows of no hub
	clitest.Fails(t, owner, "migrate", "status")
	clitest.Contains(t, clitest.Must(t, owner, "status"), "schema tenant_c: not attached")
	d.Exec(t, clitest.Must(t, nil, "migrate", "print", "--dialect", "postgres", "--schema", "tenant_c", "--attach", "postrider"))
	clitest.Must(t, owner, "migrate", "status")
	d.Exec(t, clitest.Must(t, owner, "grants", "--relay", relayRole, "--writer", writerRole, "--monitor", monitorRole))

	for _, schema := range []string{"tenant_a", "tenant_b", "tenant_c"} {
		clitest.Must(t, as(writerRole), "write", "--only", "shop/"+schema, "--topic", "orders", "--key", "k", "--payload", "{}")
	}
	for _, env := range [][]string{relayer, as(monitorRole)} {
		clitest.Contains(t, clitest.Must(t, env, "status"), "shop: pending 3,", "tenant_a/orders", "tenant_c/orders")
	}
	clitest.Contains(t, clitest.Must(t, relayer, "status", "--schema", "tenant_a"), "pending 1,")
	d.Exec(t, `INSERT INTO postrider.outbox_control (kind, name) VALUES ('topic', 'orders');
		INSERT INTO postrider.outbox_relay (instance, epoch, beat, host, version) VALUES ('one', 1, 1, 'h', 'v')`)
	why := clitest.Must(t, relayer, "why", "--key", "k")
	if strings.Count(why, "is paused") != 3 || strings.Count(why, "no route takes") != 1 || strings.Contains(why, "no relay serves") {
		t.Errorf("why:\n%s", why)
	}
	clitest.Contains(t, clitest.Must(t, as(monitorRole), "status"), "relays: unknown")
	for _, schema := range []string{"tenant_a", "postrider"} {
		clitest.Complains(t, relayer, clitest.ExitMistake, []string{"begins with a schema"}, "pause", "--schema", schema, "--topic", "tenant_a/orders")
	}
	clitest.Contains(t, clitest.Must(t, relayer, "pause", "--schema", "tenant_a", "--topic", "tenant_x/y", "--dry-run"), `"tenant_x/y" would be paused`)
	clitest.Contains(t, clitest.Must(t, relayer, "events", "--topic", "tenant_b/orders"), "orders")
	clitest.Must(t, relayer, "pause", "--topic", "tenant_a/orders")
	d.Exec(t, `UPDATE postrider.outbox_lane SET owner = 'one'`)
	clitest.Contains(t, clitest.Must(t, relayer, "status"), "paused: topic orders, topic orders in schema tenant_a\n")
	clitest.Contains(t, clitest.Fails(t, relayer, "resume", "--schema", "tenant_a", "--topic", "orders"), "still paused", "--schema postrider")
	clitest.Contains(t, clitest.Fails(t, d.Env(), "resume", "--schema", "tenant_a", "--topic", "orders"), "still paused", "--schema postrider") // without the pattern
	clitest.Contains(t, clitest.Program(t, relayer, "doctor", "--only", "shop/tenant_a", "--topic", "orders").Shown(), `topic "orders"`)
	d.Exec(t, `DELETE FROM postrider.outbox_control; UPDATE postrider.outbox_lane SET owner = NULL; DELETE FROM postrider.outbox_relay; ALTER TABLE tenant_c.outbox DROP attempts`)
	clitest.Contains(t, clitest.Fails(t, relayer, "status"), "pending 2+", "schema tenant_c")
	d.Exec(t, `INSERT INTO tenant_b.outbox_control (kind, name, reason) VALUES ('branches', 'bills', 'old')`)
	clitest.Contains(t, clitest.Fails(t, relayer, "doctor"), `schema "tenant_c"`, "rights, indexes", `the branch "old" of topic "tenant_b/bills"`)
	d.Exec(t, `DELETE FROM tenant_b.outbox_control`)
	clitest.Contains(t, clitest.Fails(t, relayer, "why", "--key", "k"), `of "shop/tenant_a"`)
	clitest.Contains(t, clitest.Fails(t, relayer, "relay", "--once"), `"tenant_a.orders"`, `"outbox-schema":"tenant_b"`, "schema tenant_c")

	clitest.Contains(t, clitest.Fails(t, owner, "migrate", "down"), "would be lost", "still used by 1")
	d.Exec(t, `DROP SCHEMA tenant_c CASCADE`)
	clitest.Must(t, owner, "migrate", "down")
	d.Exec(t, `DROP SCHEMA postrider, tenant_a, tenant_b`) // fails unless they are empty
}

func TestSchemas_WhatDoesNotGoWithAPattern(t *testing.T) {
	t.Parallel()
	const plain = `databases: [{schema: "t_*"}]`
	for _, c := range []struct{ yaml, command, want string }{
		{`databases: [{schema: "t_*", claim: competing}]`, "relay", "database of its own"},
		{`databases: [{schema: "t_*", table: theirs, columns: debezium}]`, "relay", "database of its own"},
		{plain + "\nroutes: [{resolve: SELECT 1}]", "relay", "database of its own"},
		{`databases: [{schema: "t_*", hub: "h*"}]`, "relay", "name one schema"},
		{`routes: [{destination: "{schema}"}]`, "relay", "no pattern of schemas"},
		{plain, "relay --database sqlite:file", "PostgreSQL alone"},
		{plain, "relay --schema t_1", "hint: give the pattern"},
		{plain, "write --topic t --payload x", "hint: name one"},
		{plain, "doctor --topic t", "hint: name one"},
		{plain, "status --only default/other", "no pattern that matches"},
	} {
		clitest.Contains(t, clitest.Exits(t, clitest.ExitMistake, clitest.SchemasEnv(t, "postgres://nobody@127.0.0.1:1/none", c.yaml), strings.Fields(c.command)...).Errors, c.want)
	}
}
