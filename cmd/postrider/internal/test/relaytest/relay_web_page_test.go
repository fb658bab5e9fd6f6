package relaytest

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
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

func TestPage_SettingsAndManySchemas(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, `CREATE SCHEMA tenant_a`)
	env := clitest.SchemasEnv(t, d.URL, `databases: [{name: shop, schema: "tenant_*"}]`)
	clitest.Must(t, env, "migrate", "up")
	clitest.Must(t, env, "pause", "--schema", "tenant_a", "--topic", "t")
	clitest.Must(t, env, "write", "--schema", "tenant_a", "--topic", "t", "--key", "k", "--payload", "abc")
	r := clitest.StartRelay(t, append(env, "POSTRIDER_ADMIN__ACTIONS=true", "POSTRIDER_ADMIN__PAYLOADS=show", "POSTRIDER_ADMIN__USER_HEADER=X-User",
		"POSTRIDER_ADMIN__BASE_PATH=/outbox", "POSTRIDER_LOG__KEYS=plain"))
	api, tenant := "http://"+clitest.AdminAddress(t, r)+"/api/", "?database=shop&schema=tenant_a"
	clitest.Answers(t, api+"status", `"pause":{"schema":"tenant_a","kind":"topic","name":"t"`)
	clitest.Answers(t, api+"event"+tenant+"&id=1", "topic_paused")
	clitest.Eventually(t, func() bool { // the relay has its lanes
		return strings.Contains(clitest.Must(t, env, "pause", "--schema", "tenant_a", "--topic", "t", "--json"), `"confirmed": true`)
	}, func() string { return "no relay confirms the pause" })
	for _, schema := range []string{"tenant_a", "postrider"} { // the relay knows these pauses under other names
		clitest.Contains(t, clitest.Must(t, env, "pause", "--schema", schema, "--topic", "other", "--json"), `"confirmed": true`)
	}
	clitest.Contains(t, post(t, api+"resume"+tenant+"&kind=topic&name=other", "{}"), `"changed":true`, "still paused for all schemas")
	clitest.Must(t, env, "resume", "--schema", "postrider", "--topic", "other")
	clitest.Answers(t, api+"events"+tenant+"&state=pending", `"key":"k"`)
	clitest.Answers(t, api+"content"+tenant+"&id=1", `"YWJj"`)
	clitest.Answers(t, api+"events?database=shop&schema=public&state=pending", "does not serve")
	clitest.Answers(t, api+"doctor", `"Database shop","checked":["setup"`)
	clitest.Contains(t, post(t, api+"resume"+tenant+"&kind=topic&name=t", "{}"), `"changed":true`)
	clitest.Contains(t, clitest.Must(t, env, "audit", "--schema", "tenant_a"), "carol (web)")
	clitest.Answers(t, api+"status", `"relay_deliveries":[{"topic":"tenant_a/t","delivered_events":1`)
	clitest.Answers(t, api+"traffic?database=shop", `"history":"per_schema"`)
	clitest.Answers(t, api+"traffic"+tenant, `"topic":"t","delivered_events":1`)
	clitest.Answers(t, api+"counts"+tenant, `"delivered":{"events":1}`)
	clitest.Answers(t, api+"routing", `"topics":["tenant_a/t"]`)
}

// The password is the name of the database too, so the driver's errors quote it.
func TestPage_S69_AnOutageShowsNoPassword(t *testing.T) {
	t.Parallel()
	closed := testenv.UnusedAddr(t)
	r := clitest.StartRelay(t, []string{
		"POSTRIDER_DATABASE=postgres://app:" + clitest.Canary + "@" + closed + "/" + clitest.Canary, "POSTRIDER_BROKER=nats://app:" + clitest.Canary + "@" + closed,
	})
	api := "http://" + clitest.AdminAddress(t, r) + "/api/"
	clitest.Answers(t, api+"status", `"kind":"down","database":"default"`)
	clitest.Answers(t, api+"status", "user=app")
	clitest.Answers(t, api+"status", "has not answered")
	clitest.Answers(t, api+"doctor", `"Broker default","findings"`)
	clitest.Answers(t, api+"routing", `"address":"nats://`+closed+`","state":"down"`)
	for route := range strings.FieldsSeq("traffic counts held causes events event neighbours operation operations audit") {
		clitest.Answers(t, api+route+"?database=default&state=dead&id=1", "user=app")
	}
	clitest.Answers(t, api+"content?database=default&id=1", "hidden")
	clitest.Contains(t, post(t, api+"pause?database=default&kind=topic&name=t", "{}"), "read-only")
}
