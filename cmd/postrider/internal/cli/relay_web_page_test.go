package cli

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
)

// post sends JSON as the web page does behind an ingress, and returns the answer.
func post(t *testing.T, address, body string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, address, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Close, request.Header = true, http.Header{"Content-Type": {"application/json"}, "X-User": {"carol"}}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return string(text)
}

// answers waits until an address answers with a text, and never with a secret.
func answers(t *testing.T, address, want string) {
	t.Helper()
	var text string
	eventually(t, func() bool {
		_, text = get(t, address)
		silentOn(t, address, text)
		return strings.Contains(text, want)
	}, func() string { return "no " + want + " in " + text })
}

func TestPage_SettingsAndManySchemas(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	d.exec(t, `CREATE SCHEMA tenant_a`)
	env := schemasEnv(t, d.url, `databases: [{name: shop, schema: "tenant_*"}]`)
	must(t, env, "migrate", "up")
	must(t, env, "pause", "--schema", "tenant_a", "--topic", "t")
	must(t, env, "write", "--schema", "tenant_a", "--topic", "t", "--key", "k", "--payload", "abc")
	r := startRelay(t, append(env, "POSTRIDER_ADMIN__ACTIONS=true", "POSTRIDER_ADMIN__PAYLOADS=show", "POSTRIDER_ADMIN__USER_HEADER=X-User",
		"POSTRIDER_ADMIN__BASE_PATH=/outbox", "POSTRIDER_LOG__KEYS=plain"))
	api, tenant := "http://"+adminAddress(t, r)+"/api/", "?database=shop&schema=tenant_a"
	answers(t, api+"status", `"pause":{"schema":"tenant_a","kind":"topic","name":"t"`)
	answers(t, api+"event"+tenant+"&id=1", "topic_paused")
	eventually(t, func() bool { // the relay has its lanes
		return strings.Contains(must(t, env, "pause", "--schema", "tenant_a", "--topic", "t", "--json"), `"confirmed": true`)
	}, func() string { return "no relay confirms the pause" })
	for _, schema := range []string{"tenant_a", "postrider"} { // the relay knows these pauses under other names
		contains(t, must(t, env, "pause", "--schema", schema, "--topic", "other", "--json"), `"confirmed": true`)
	}
	contains(t, post(t, api+"resume"+tenant+"&kind=topic&name=other", "{}"), `"changed":true`, "still paused for all schemas")
	must(t, env, "resume", "--schema", "postrider", "--topic", "other")
	answers(t, api+"events"+tenant+"&state=pending", `"key":"k"`)
	answers(t, api+"content"+tenant+"&id=1", `"YWJj"`)
	answers(t, api+"events?database=shop&schema=public&state=pending", "does not serve")
	answers(t, api+"doctor", `"Database shop","checked":["setup"`)
	contains(t, post(t, api+"resume"+tenant+"&kind=topic&name=t", "{}"), `"changed":true`)
	contains(t, must(t, env, "audit", "--schema", "tenant_a"), "carol (web)")
	answers(t, api+"status", `"relay_deliveries":[{"topic":"tenant_a/t","delivered_events":1`)
	answers(t, api+"traffic?database=shop", `"history":"per_schema"`)
	answers(t, api+"traffic"+tenant, `"topic":"t","delivered_events":1`)
	answers(t, api+"counts"+tenant, `"delivered":{"events":1}`)
	answers(t, api+"routing", `"topics":["tenant_a/t"]`)
}

// The password is the name of the database too, so the driver's errors quote it.
func TestPage_S69_AnOutageShowsNoPassword(t *testing.T) {
	t.Parallel()
	r := startRelay(t, []string{
		"POSTRIDER_DATABASE=postgres://app:" + canary + "@127.0.0.1:1/" + canary, "POSTRIDER_BROKER=nats://app:" + canary + "@127.0.0.1:1",
	})
	api := "http://" + adminAddress(t, r) + "/api/"
	answers(t, api+"status", `"kind":"down","database":"default"`)
	answers(t, api+"status", "user=app")
	answers(t, api+"status", "has not answered")
	answers(t, api+"doctor", `"Broker default","findings"`)
	answers(t, api+"routing", `"address":"nats://127.0.0.1:1","state":"down"`)
	for route := range strings.FieldsSeq("traffic counts held causes events event neighbours operation operations audit") {
		answers(t, api+route+"?database=default&state=dead&id=1", "user=app")
	}
	answers(t, api+"content?database=default&id=1", "hidden")
	contains(t, post(t, api+"pause?database=default&kind=topic&name=t", "{}"), "read-only")
}
