package cli

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
)

func schemasEnv(t *testing.T, url, yaml string) []string {
	t.Helper()
	file := putFile(t, t.TempDir(), "postrider.yaml", yaml+"\nadmin: {listen: \"off\"}")
	return []string{"POSTRIDER_CONFIG=" + file, "POSTRIDER_DATABASE=" + url, "POSTRIDER_BROKER=stdout:"}
}

func TestSchemas_S51_FromMigrationToDelivery(t *testing.T) {
	t.Parallel()
	const yaml = `
databases: [{name: shop, schema: "tenant_*"}]
routes: [{database: shop, schema: "*_a", destination: "{schema}.{topic}"}, {schema: tenant_b}]`
	d := newPG(t)
	relayRole, writerRole, monitorRole := d.pg.Role(t, ""), d.pg.Role(t, ""), d.pg.Role(t, "")
	as := func(role string) []string { return schemasEnv(t, testenv.As(t, d.url, role), yaml) }
	owner, relayer := schemasEnv(t, d.url, yaml), as(relayRole)
	contains(t, fails(t, relayer, "relay", "--once"), "hub", "migrate up")

	d.exec(t, `CREATE SCHEMA tenant_a`)
	contains(t, must(t, owner, "migrate", "up"), `shop/postrider"`, `shop/tenant_a": ran attachment`)
	d.exec(t, `CREATE SCHEMA tenant_b; CREATE SCHEMA tenant_c`)
	contains(t, must(t, owner, "migrate", "up", "--schema", "tenant_b"), "attachment")
	must(t, d.env(), "migrate", "up", "--schema", "tenant_c") // knows of no hub
	fails(t, owner, "migrate", "status")
	contains(t, must(t, owner, "status"), "schema tenant_c: not attached")
	d.exec(t, must(t, nil, "migrate", "print", "--dialect", "postgres", "--schema", "tenant_c", "--attach", "postrider"))
	must(t, owner, "migrate", "status")
	d.exec(t, must(t, owner, "grants", "--relay", relayRole, "--writer", writerRole, "--monitor", monitorRole))

	for _, schema := range []string{"tenant_a", "tenant_b", "tenant_c"} {
		must(t, as(writerRole), "write", "--only", "shop/"+schema, "--topic", "orders", "--key", "k", "--payload", "{}")
	}
	for _, env := range [][]string{relayer, as(monitorRole)} {
		contains(t, must(t, env, "status"), "shop: pending 3,", "tenant_a/orders", "tenant_c/orders")
	}
	contains(t, must(t, relayer, "status", "--schema", "tenant_a"), "pending 1,")
	d.exec(t, `INSERT INTO postrider.outbox_control (kind, name) VALUES ('topic', 'orders');
		INSERT INTO postrider.outbox_relay (instance, epoch, beat, host, version) VALUES ('one', 1, 1, 'h', 'v')`)
	why := must(t, relayer, "why", "--key", "k")
	if strings.Count(why, "is paused") != 3 || strings.Count(why, "no route takes") != 1 || strings.Contains(why, "no relay serves") {
		t.Errorf("why:\n%s", why)
	}
	contains(t, must(t, as(monitorRole), "status"), "relays: unknown")
	for _, schema := range []string{"tenant_a", "postrider"} {
		complains(t, relayer, exitMistake, []string{"begins with a schema"}, "pause", "--schema", schema, "--topic", "tenant_a/orders")
	}
	contains(t, must(t, relayer, "pause", "--schema", "tenant_a", "--topic", "tenant_x/y", "--dry-run"), `"tenant_x/y" would be paused`)
	contains(t, must(t, relayer, "events", "--topic", "tenant_b/orders"), "orders")
	must(t, relayer, "pause", "--topic", "tenant_a/orders")
	d.exec(t, `UPDATE postrider.outbox_lane SET owner = 'one'`)
	contains(t, must(t, relayer, "status"), "paused: topic orders, topic orders in schema tenant_a\n")
	contains(t, fails(t, relayer, "resume", "--schema", "tenant_a", "--topic", "orders"), "still paused", "--schema postrider")
	contains(t, fails(t, d.env(), "resume", "--schema", "tenant_a", "--topic", "orders"), "still paused", "--schema postrider") // without the pattern
	contains(t, program(t, relayer, "doctor", "--only", "shop/tenant_a", "--topic", "orders").shown(), `topic "orders"`)
	d.exec(t, `DELETE FROM postrider.outbox_control; UPDATE postrider.outbox_lane SET owner = NULL; DELETE FROM postrider.outbox_relay; ALTER TABLE tenant_c.outbox DROP attempts`)
	contains(t, fails(t, relayer, "status"), "pending 2+", "schema tenant_c")
	d.exec(t, `INSERT INTO tenant_b.outbox_control (kind, name, reason) VALUES ('branches', 'bills', 'old')`)
	contains(t, fails(t, relayer, "doctor"), `schema "tenant_c"`, "rights, indexes", `the branch "old" of topic "tenant_b/bills"`)
	d.exec(t, `DELETE FROM tenant_b.outbox_control`)
	contains(t, fails(t, relayer, "why", "--key", "k"), `of "shop/tenant_a"`)
	contains(t, fails(t, relayer, "relay", "--once"), `"tenant_a.orders"`, `"outbox-schema":"tenant_b"`, "schema tenant_c")

	contains(t, fails(t, owner, "migrate", "down"), "would be lost", "still used by 1")
	d.exec(t, `DROP SCHEMA tenant_c CASCADE`)
	must(t, owner, "migrate", "down")
	d.exec(t, `DROP SCHEMA postrider, tenant_a, tenant_b`) // fails unless they are empty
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
		contains(t, exits(t, exitMistake, schemasEnv(t, "postgres://nobody@127.0.0.1:1/none", c.yaml), strings.Fields(c.command)...).errors, c.want)
	}
}
