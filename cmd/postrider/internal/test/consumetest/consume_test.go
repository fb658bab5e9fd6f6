package consumetest

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/protocol/webhooksig"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestConsume_DeliversEachEventOnceAsItWasSent(t *testing.T) {
	t.Parallel()
	clitest.EachKindWith(t, "postgres mariadb", func(t *testing.T, d clitest.Database) {
		const uuid, trace = "0190C8E2-0000-7000-8000-00000000000A", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
		secret := "whsec_" + base64.StdEncoding.EncodeToString([]byte(clitest.Canary+clitest.Canary))
		in, h := newInflow(t), newRecordingHandler(t, acceptAll)
		kept := []string{
			"ce-time", "2020-02-03T04:05:06.123456789Z", "traceparent", trace, "tenant", "acme", "ce-region", "%F0%9F%8C%8D",
			"content-type", "application/protobuf", "ce-subjectversion", "7",
		}
		in.send(t, "order-1", "k", "\x00\xff", kept...)
		in.send(t, uuid, "k", "")
		in.send(t, "empty", "k", "", "content-type", "text/plain")
		in.publish(t, "s", `{"specversion":"1.0","id":"order-1","source":"urn:other","type":"t","subject":"k","data":{"n": 1}}`,
			"content-type", "application/cloudevents+json")
		env := append(d.Migrated(t).Env(), "POSTRIDER_WEBHOOK_SECRET="+secret, "POSTRIDER_DATABASES__0__RETENTION=0s")
		clitest.Must(t, env, "write", "--topic", "own", "--payload", "1")
		d.Exec(t, "INSERT INTO inbox (consumer, identity) VALUES ('billing', '"+uuid+"')")
		r := startConsumer(t, env, "billing", in.url, h.url)

		got := h.await(t, r, 4)
		secrets, err := webhooksig.ParseSecrets(secret)
		testutil.Must(t, err)
		got[0].expect(t, "\x00\xff", append(kept, "ce-id", "order-1", "webhook-id", "urn:shop%20order-1", "ce-source", "urn:shop", "ce-type", "placed", "ce-subject", "k",
			"postrider-topic", in.stream+".order-1", "postrider-key-rule", "", "webhook-signature", webhooksig.Sign(secrets, "urn:shop%20order-1", got[0].Get("webhook-timestamp"), []byte("\x00\xff")))...)
		got[1].expect(t, "", "ce-id", uuid, "webhook-id", uuid, "content-type", "", "ce-time", "")
		got[2].expect(t, "", "content-type", "text/plain")
		got[3].expect(t, `{"n": 1}`, "ce-source", "urn:other", "content-type", "application/json")

		clitest.AwaitRows(t, d, r, "consume_billing", 0)
		in.send(t, "order-1", "k", "again")
		in.send(t, uuid, "k", "again")
		in.send(t, "last", "k", "last")
		h.await(t, r, 5)[4].expect(t, "last")
		clitest.AwaitRows(t, d, r, "outbox", 1)
		_, metrics := clitest.Get(t, "http://"+clitest.AdminAddress(t, r)+"/metrics")
		clitest.Contains(t, metrics, `inbox_source_up{consumer="consume:billing"} 1`)
		r.MustStop(t)
		if strings.Contains(r.Errors.String()+clitest.Must(t, env, "config", "print", "--consumer", "billing"), secret) {
			t.Error("the secret was printed")
		}
	})
}

func TestConsume_OperatorCommandsWorkOnDeadLetters(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		var fixed atomic.Bool
		in, h := newInflow(t), newRecordingHandler(t, func(body string) int {
			if body == "poison" && !fixed.Load() {
				return http.StatusInternalServerError
			}
			return http.StatusOK
		})
		operate := func(command string) string {
			t.Helper()
			return clitest.Must(t, d.Env(), strings.Fields(command+" --consumer billing")...)
		}
		in.send(t, "order-1", "k", "poison")
		in.send(t, "order-2", "k", "behind")
		in.publish(t, "s", "no event", "ce-specversion", "0.3")
		r := startConsumer(t, d.Env(), "billing", in.url, h.url+"?reject_statuses=409", "--max-attempts", "2")
		h.await(t, r, 1)[0].expect(t, "behind")
		clitest.AwaitRows(t, d, r, "consume_billing_dead", 2)
		clitest.Contains(t, r.Errors.String(), "postrider status --consumer billing")
		clitest.Contains(t, operate("dead list"), "500", "not a CloudEvent")
		clitest.Contains(t, operate("why order-1"), "500", "--consumer billing")
		clitest.Contains(t, operate("status"), "dead 2")
		clitest.Contains(t, clitest.Program(t, d.Env(), "doctor", "--consumer", "billing").Shown(), `"postrider dead list --consumer billing"`)
		clitest.Contains(t, clitest.Fails(t, d.Env(), "dead", "show", "order-2", "--consumer", "billing"), `"postrider why ID --consumer billing"`)
		_, page := clitest.Get(t, "http://"+clitest.AdminAddress(t, r)+"/api/events?database=default&state=dead")
		clitest.Contains(t, page, "not a CloudEvent")

		fixed.Store(true)
		operate("dead retry --topic received --yes")
		h.await(t, r, 2)[1].expect(t, "poison", "ce-id", "order-1", "ce-generation", "1")
		clitest.AwaitRows(t, d, r, "consume_billing", 0)
		clitest.Contains(t, operate("dead list"), "refused when it arrived")
		operate("replay --id order-2")
		h.await(t, r, 3)[2].expect(t, "behind", "webhook-id", "urn:shop%20order-2", "ce-generation", "1")
		r.MustStop(t)
		clitest.Contains(t, operate("status"), `"postrider consume --name billing"`)
	})
}

func TestConsume_ASizeLimitLetsNoLaterEventPass(t *testing.T) {
	t.Parallel()
	var raised atomic.Bool
	d, in, h := clitest.NewFileDB(t), newInflow(t), newRecordingHandler(t, func(body string) int {
		switch {
		case body == "refused":
			return neverRetry
		case body == "large" && !raised.Load():
			return http.StatusRequestEntityTooLarge
		}
		return http.StatusOK
	})
	for i, body := range []string{"refused", "first", "large", "later"} {
		in.send(t, fmt.Sprint("order-", i), "k", body)
	}
	r := startConsumer(t, d.Env(), "billing", in.url, h.url)
	clitest.Eventually(t, func() bool { return strings.Contains(r.Errors.String(), "key blocked") }, r.Errors.String)
	clitest.AwaitRows(t, d, r, "consume_billing WHERE held = 'blocked'", 1) // the log comes before the mark
	raised.Store(true)
	clitest.Must(t, d.Env(), "retry", "--all", "--yes", "--consumer", "billing")
	for i, request := range h.await(t, r, 3) {
		request.expect(t, []string{"first", "large", "later"}[i])
	}
	clitest.AwaitRows(t, d, r, "consume_billing_dead", 1)
}

func TestConsume_AnOutageFillsTheBacklogAndUsesNoAttempts(t *testing.T) {
	t.Parallel()
	const events, limit = 60, 10
	var up, asked atomic.Bool
	d, in, h := clitest.NewFileDB(t), newInflow(t), newRecordingHandler(t, func(string) int {
		if !up.Load() {
			asked.Store(true)
			return http.StatusServiceUnavailable
		}
		return http.StatusOK
	})
	for i := range events {
		in.send(t, fmt.Sprint("e", i), "k", strconv.Itoa(i))
	}
	r := startConsumer(t, d.Env(), "billing", in.url, h.url, "--max-attempts", "1", "--max-backlog", strconv.Itoa(limit))
	r.WaitFor(t, "backlog is full")
	testutil.Eventually(t, "the handler was asked", asked.Load)
	if stored := len(d.Texts(t, "SELECT id FROM consume_billing")); stored < limit || stored > 2*limit {
		t.Errorf("%d events are stored under a limit of %d", stored, limit)
	}
	up.Store(true)
	for i, got := range h.await(t, r, events) {
		got.expect(t, strconv.Itoa(i))
	}
}

func TestConsume_ProcessesShareANameAndKeepKeysInOrder(t *testing.T) {
	t.Parallel()
	const keys, rounds = 10, 30
	d, in, h := clitest.NewPG(t), newInflow(t), newRecordingHandler(t, acceptAll)
	first := startConsumer(t, d.Env(), "billing", in.url+"&ack_wait=2s", h.url, "--timeout", "3s")
	second := startConsumer(t, d.Env(), "billing", in.url+"&ack_wait=2s", h.url, "--timeout", "3s")
	for i := range keys * rounds {
		if in.send(t, fmt.Sprint("e", i), fmt.Sprint("k", i%keys), strconv.Itoa(i/keys)); i == keys*rounds/2 {
			first.MustStop(t)
		}
	}
	clitest.AwaitRows(t, d, second, "consume_billing_delivered", keys*rounds)
	next, seen := map[string]int{}, map[string]bool{}
	for _, got := range h.await(t, second, keys*rounds) {
		if id, key := got.Get("ce-id"), got.Get("ce-subject"); !seen[id] {
			got.expect(t, strconv.Itoa(next[key]))
			seen[id], next[key] = true, next[key]+1
		}
	}
}

func TestConsume_TwoNamesOfOneFileCallASQLFunction(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d, in := clitest.NewPG(t), newInflow(t)
	d.Exec(t, `CREATE TABLE applied (line text);
CREATE FUNCTION apply_event(topic text, key text, type text, payload bytea, headers jsonb, identity text) RETURNS void
LANGUAGE sql AS $$ INSERT INTO public.applied VALUES (concat_ws(' ', topic, key, type, convert_from(payload, 'UTF8'), identity)) $$`)
	names := []string{"billing", "Billing / EU; " + strings.Repeat("é", 80)}
	endpoints := fmt.Sprintf("from: {url: %q}, to: {url: %q, options: {apply: apply_event}}", in.url, "sql+"+d.URL)
	file := fmt.Sprintf("databases: [{url: %q, table: own, claim: competing}]\nconsumers: [{name: %q, %s}, {name: %q, %[3]s}]\n", d.URL, names[0], endpoints, names[1])
	env := []string{"POSTRIDER_CONFIG=" + clitest.PutFile(t, t.TempDir(), "postrider.yaml", file)}
	clitest.Contains(t, clitest.Must(t, env, "config", "check"), `fine: consumer "billing"`)
	in.send(t, "order-1", "k", "paid")
	in.send(t, "order-1", "k", "paid", "ce-source", "urn:till")
	r := clitest.StartCommand(t, env, "consume", "--migrate", "--name", names[0])
	clitest.StartCommand(t, env, "consume", "--migrate", "--name", names[1]).WaitFor(t, "consumer started")
	clitest.AwaitRows(t, d, r, "applied", 4)
	call := in.stream + ".order-1 k placed paid "
	if got := d.Texts(t, "SELECT DISTINCT line FROM applied ORDER BY 1"); !slices.Equal(got, []string{call + "urn:shop order-1", call + "urn:till order-1"}) {
		t.Errorf("applied %q", got)
	}
}

func TestConsume_ForwardsToABrokerUnderTheOriginalSubject(t *testing.T) {
	t.Parallel()
	d, in, h := clitest.NewFileDB(t), newInflow(t), newRecordingHandler(t, acceptAll)
	other := testenv.StartNATS(t, testenv.NATSConfig{}).URL() + "?stream=copy&subjects=" + in.stream + ".order-1"
	in.send(t, "order-1", "k", "paid")
	in.send(t, "order-1", "k", "too", "ce-source", "urn:till")
	startConsumer(t, d.Env(), "bridge", in.url, other+"&create_stream=true")
	got := h.await(t, startConsumer(t, d.Env(), "billing", other, h.url), 2)
	got[1].expect(t, "too", "ce-id", "order-1", "ce-source", "urn:till")
	got[0].expect(t, "paid", "ce-id", "order-1", "ce-source", "urn:shop")
}

func TestConsume_Mistakes(t *testing.T) {
	t.Parallel()
	d, server := clitest.NewFileDB(t).Migrated(t), "user:"+clitest.Canary+"@"+clitest.ClosedPort(t)
	valid := "consume --name b --from nats://" + server + "?stream=s --to http://" + server
	for args, want := range map[string]string{
		"consume":          "--name",
		"consume --name b": "has no source",
		"consume --name b --from nats://" + server:                  "has no destination",
		"relay --consumer b":                                        "does not apply",
		valid + " --from nats://" + server:                          `"stream" is missing`,
		valid + " --from kafka://" + server:                         `"topic" is missing`,
		valid + " --from amqp://" + server:                          `"queue" is missing`,
		valid + " --from mqtt://" + server:                          "kafka, nats",
		valid + " --from nats://" + server + "?stream=s&ack_wait=x": "ack_wait",
		valid + " --from nats://" + server + "?stream=s&typo=1":     "typo",
		valid + " --from nats://" + server + "?stream=s&ackwait=1s": "ack_wait, consumer",
		"inbox prune --consumer consume:b":                          "--redelivery",
		"why 7 --consumer b":                                        "id:7",
		valid + "?secret=" + clitest.Canary:                         "secret",
		valid + " --max-backlog 0":                                  "above 0",
		valid + " --start soon":                                     "a past time",
		valid + " --start end --from amqp://" + server + "?queue=q": "from its beginning",
		"rewind --consumer b --since 1h":                            "--yes",
		valid + " --prefix p":                                       "do not apply",
		valid + " --name " + strings.Repeat("n", 201):               "200 bytes",
	} {
		clitest.Contains(t, clitest.Exits(t, clitest.ExitMistake, d.Env(), strings.Fields(args)...).Shown(), want)
	}
	clitest.Contains(t, clitest.Fails(t, d.Env(), strings.Fields(valid)...), "--migrate")
	file := fmt.Sprintf("consumers: [{name: b, from: {url: 'nats://%s'}, to: {url: 'http://%[1]s/%[2]s', options: {secret: %[2]s}}}]", server, clitest.Canary)
	clitest.Contains(t, clitest.Must(t, d.Env(), "config", "print", "--config", clitest.PutFile(t, t.TempDir(), "postrider.yaml", file)), "user:***@")
}
