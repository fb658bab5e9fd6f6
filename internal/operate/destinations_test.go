package operate_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/destination"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/protocol"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/store/adopted"
)

const (
	urlA  = "https://Shared.example/a?code=hidden#1"
	bareA = "https://Shared.example/a?code=hidden"
	urlB  = "https://shared.example/b"
	urlC  = "https://other.example:8443/c"
)

var (
	storedA = destination.OfEventURL(urlA)
	nameA   = naming.HashKey(storedA)

	currentRelay = selfreport.Announcement{Addresses: []selfreport.Address{
		{Topic: "hooks", Branches: []string{""}, Broker: "customers", EventURL: "{header.endpoint}"},
		{Topic: "*", Branches: []string{""}, Broker: "stream", Name: "out.{topic}"},
	}}
)

// join adds the lease of a relay.
func (w *world) join(says selfreport.Announcement) {
	ctx, leaser := w.t.Context(), w.open()
	fence := ok(leaser.Join(ctx, driver.Member{Fence: driver.Fence{Instance: "1"}, Claim: spec.ClaimLanes, Protocol: protocol.Number}))(w)
	ok(leaser.Renew(ctx, fence, selfreport.Report{Fleet: &says}.Encode()))(w)
}

// writeHooks writes an event for each of three URLs, and one of another topic that mentions a URL.
func (w *world) writeHooks(n int) {
	for _, e := range [][3]string{{"hooks", "a", urlA}, {"hooks", "b", urlB}, {"hooks", "c", urlC}, {"audit", "x", urlA}} {
		if w.mapping != nil {
			w.exec(fmt.Sprintf(`INSERT INTO theirs (topic, key, type, payload, meta) VALUES ('%s', '%s', 't%d', 'p', '{"endpoint": "%s"}')`, e[0], e[1], n, e[2]))
			continue
		}
		w.insert(outbox.Event{Topic: e[0], Key: e[1], Type: fmt.Sprint("t", n), Payload: []byte("p"), Headers: map[string]string{"endpoint": e[2]}})
	}
}

func (w *world) pauses() (names []string) {
	for _, c := range ok(w.Backend.Monitor().Controls(w.t.Context()))(w) {
		names = append(names, c.Name)
	}
	return names
}

func at(name string) operate.Target { return operate.Target{Kind: "destination", Name: name} }

func selectsByDestination(w *world) {
	w.join(currentRelay)
	w.writeHooks(1)
	w.deliver()
	w.writeHooks(2)
	w.bury()
	w.writeHooks(3)
	for state, n := range map[operate.State]string{operate.Delivered: "1", operate.Dead: "2", operate.Pending: "3"} {
		for text, want := range map[string]string{
			nameA: "[a#]", "customers/" + nameA: "[a#]", storedA: "[a#]", "customers/" + storedA: "[a#]", urlA: "[a#]", "customers/" + urlA: "[a#]",
			bareA: "[a#]", bareA + "#2": "[]", "SHARED.example": "[a# b#]", "other.example": "[c#]", "other.example:8443": "[c#]", "out.audit": "[x#]",
			"stream/" + nameA: "[]", "example": "[]", "other.example:443": "[]", "https://shared.example/": "[]",
		} {
			w.equal(fmt.Sprint(state, " of ", text), w.list(state, operate.Filter{Destination: text}), strings.ReplaceAll(want, "#", n))
		}
	}
	newest := ok(w.NewestEvents(w.t.Context(), operate.Delivered, operate.Filter{Destination: urlA}, "", 10))(w)
	w.equal("the newest deliveries", len(newest.Events), "1")
	w.do(operate.Cancel, operate.Filter{Destination: urlA}, 1)
	w.do(operate.RetryDead, operate.Filter{Destination: "other.example"}, 1)
	w.do(operate.Replay, operate.Filter{Destination: urlB}, 1)
	w.equal("pending", w.list(operate.Pending, all), "[b1 b3 c2 c3 x3]")
	if audit := fmt.Sprint(ok(w.Audit(w.t.Context(), 0, 10))(w)); strings.Contains(audit, "hidden") || !strings.Contains(audit, nameA) {
		w.t.Errorf("the audit should have the name in place of the URL: %s", audit)
	}
	w.refuses(operate.Prune, operate.Filter{Destination: urlA}, "no destination")
}

func TestDestination_SelectsInEveryState(t *testing.T) { on(t, backends, selectsByDestination) }

func TestDestination_SelectsInAnAdoptedTable(t *testing.T) {
	on(t, "sqlite", func(w *world) {
		w.adopt(w.serial()+", sent text, meta text", "", adopted.Mapping{Sent: adopted.Sent{Column: "sent"}, Headers: "meta"})
		selectsByDestination(w)
	})
}

func TestDestination_WithoutAnnouncedAddresses(t *testing.T) {
	on(t, "memory", func(w *world) {
		w.writeHooks(1)
		w.insert(outbox.Event{Topic: "hooks", Key: "d", Headers: map[string]string{"endpoint": urlC, "referer": urlA}})
		w.equal("without a relay", w.list(operate.Pending, operate.Filter{Destination: nameA}), "[a1 x1]")
	})
}

func TestDestination_IsPausedAndResumedByEachName(t *testing.T) {
	on(t, "memory", func(w *world) {
		ctx := w.t.Context()
		w.join(currentRelay)
		w.writeHooks(1)
		names := []string{nameA, "customers/" + nameA, "customers/" + storedA, urlA}
		for _, paused := range names {
			broker, _ := destination.Split(paused)
			for _, resumed := range names {
				r := ok(w.ResolvePause(ctx, at(paused)))(w)
				ok(w.PauseAll(ctx, r, ann))(w)
				w.equal("pause of "+paused, w.pauses(), "["+destination.Join(broker, storedA)+"]")
				w.equal("shown", strings.TrimPrefix(r.Shown.Name, "customers/")+" "+r.Host, nameA+" shared.example")
				w.equal("held", ok(w.CountHeld(ctx, at(paused)))(w), "1 waiting event")
				w.equal("another URL of the host", ok(w.ResumeAll(ctx, ok(w.ResolveResume(ctx, at(urlB)))(w), ann))(w), "false")
				ok(w.ResumeAll(ctx, ok(w.ResolveResume(ctx, at(resumed)))(w), ann))(w)
				if only, _ := destination.Split(resumed); only != "" && broker == "" {
					w.equal("the pause of all brokers after the resume of one", w.pauses(), "["+storedA+"]")
					w.resume(paused)
				}
				w.equal("after the resume of "+resumed, w.pauses(), "[]")
			}
		}
		const quiet, queue = "https://quiet.example/hidden", "https://sqs.example/123456789012/orders"
		w.equal("a URL without events", ok(w.ResolvePause(ctx, at(quiet)))(w).Last().Name, destination.OfEventURL(quiet))
		w.equal("a queue", ok(w.ResolvePause(ctx, at(queue)))(w).Last().Name, queue)
	})
}

func TestDestination_APausedCustomerIsNoOutageAndHoldsOnlyItsEvents(t *testing.T) {
	on(t, "memory", func(w *world) {
		ctx, o := w.t.Context(), inspect.Outbox{Backend: w.Backend}
		w.join(currentRelay)
		w.writeHooks(1)
		ok(w.Pause(ctx, at("customers/"+storedA), ann))(w)
		for row, want := range map[string]int{"1": 1, "2": 0, "4": 0} {
			text := fmt.Sprint(ok(o.Why(ctx, ok(o.Find(ctx, row))(w)[0], nil))(w))
			w.equal("resume hints for row "+row+" in "+text, strings.Count(text, "resume --destination customers/"+nameA), fmt.Sprint(want))
			w.equal("pauses of row "+row, strings.Count(text, " paused"), fmt.Sprint(want))
		}

		s := inspect.NewStatus("db")
		w.check(o.Complete(ctx, &s))
		w.UseRoutes(nil)
		s.AddSurvey("", ok(w.Survey(ctx))(w))
		w.equal("paused", s.Paused, "[destination customers/"+nameA+"]")
		w.equal("destinations with trouble", len(s.Destinations), "1")
		w.equal("the destination", fmt.Sprint(s.Destinations[0].Host, " ", s.Destinations[0].State, " ", s.Destinations[0].Waiting), "shared.example paused 1")
	})
}

func TestEvents_ByTypePatternAndBlockedState(t *testing.T) {
	on(t, "sqlite memory", func(w *world) {
		w.write("orders", "a1 a12 b2 c3")
		w.equal("by a pattern", w.list(operate.Pending, operate.Filter{Type: "t1*"}), "[a1 a12]")
		rows := w.fetch()
		w.settle(storeapi.Settlement{Marks: []storeapi.Mark{
			{Ref: rows[0].Ref, Held: storeapi.HeldBlocked}, {Ref: rows[1].Ref, Held: storeapi.HeldBehind}, {Ref: rows[2].Ref, Held: storeapi.HeldRetry},
		}})
		w.equal("blocked", w.list(operate.Blocked, all), "[a1]")
		w.do(operate.Retry, operate.Filter{Only: operate.Blocked}, 1)
	})
}
