package place_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/stored/place"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestHostsIn_HasNoPartOfALogin(t *testing.T) {
	for url, want := range map[string]string{
		"kafka://a,b:9093":                   "a:9092,b:9093",
		"nats://app:pa/ss@wo:rd@a":           "a:4222",
		"amqps://app:secret@[::1]/shop":      "[::1]:5671",
		"https://app:secret@a/users/@me?x=@": "a:443",
		"https://a#sub-7":                    "a:443",
		"sqs://eu-west-1":                    "eu-west-1",
		"sql+postgres:///shop":               "",
	} {
		if got := place.HostsIn(url); got != want {
			t.Errorf("%s: %q, want %q", url, got, want)
		}
	}
}

// placesIn reads words such as "nats=a:1,b:1", "redis=a:1/2" and "stdout". The word "go" is an undescribed broker.
func placesIn(text string) (all []place.Place) {
	for word := range strings.FieldsSeq(text) {
		kind, hosts, _ := strings.Cut(word, "=")
		hosts, path, _ := strings.Cut(hosts, "/")
		all = append(all, place.New(strings.TrimPrefix(kind, "go"), hosts).Within(path))
	}
	return all
}

// run is a relay that starts some time after the last has stopped, and delivers to all its places.
type run struct {
	routed, listed, confirmed string
	after                     time.Duration
	once, idle                bool
	// server is the process behind all its places, and database is empty for the original.
	server, database string
	// unused has those of its places that get no event.
	unused string
	// pasted says that it has the last confirmation that was printed.
	pasted bool
	// needs has the places for which it is refused. partial says that it may deliver to the others.
	needs   string
	partial bool
}

func TestRecord_RefusesOnlyAnUnknownPlaceInsteadOfAKnownOne(t *testing.T) {
	const a, b, k = "nats=a:1", "nats=b:1", "kafka=k:1"
	for name, runs := range map[string][]run{
		"another kind or server":                 {{routed: a}, {routed: k, needs: "k:1"}, {routed: b, needs: "b:1"}, {routed: "nats=a:2", needs: "a:2"}, {routed: a}},
		"a terminal or a file":                   {{routed: "stdout"}, {routed: "file"}, {routed: a}, {routed: "stdout", once: true, needs: "stdout"}, {routed: "file", needs: "file"}},
		"a typing error":                         {{routed: b, idle: true}, {routed: a}, {routed: b, needs: "b:1"}},
		"a further broker":                       {{routed: a}, {routed: a + " " + k}, {routed: b + " " + k, needs: "b:1", partial: true}},
		"a removed broker":                       {{routed: a + " " + k}, {routed: a}, {routed: a + " " + b}, {routed: k}},
		"an old broker that is kept":             {{routed: a}, {routed: "stdout", listed: a, needs: "stdout"}, {routed: k, listed: a}, {routed: k + " " + b}, {routed: a}},
		"lists that keep a host":                 {{routed: "nats=a:1,b:1"}, {routed: "nats=B:1,c:1"}, {routed: "nats=c:1,d:1"}, {routed: "nats=e:1", needs: "e:1"}},
		"a move and its rollback":                {{routed: a}, {routed: k, confirmed: "x:1, k:1"}, {routed: k + " http=h:1"}, {routed: a}, {routed: k}},
		"a confirmation for another":             {{routed: a}, {routed: "stdout", confirmed: "k:1", needs: "stdout"}, {routed: b, confirmed: "nats", needs: "b:1"}},
		"a confirmation while idle":              {{routed: a}, {routed: k, confirmed: "k:1", idle: true}, {routed: k, needs: "k:1"}},
		"a printed confirmation":                 {{routed: a}, {routed: k, needs: "k:1"}, {routed: k, pasted: true}, {routed: k}},
		"one that was printed for a copy":        {{routed: a}, {routed: k, database: "copy", needs: "k:1"}, {routed: k, pasted: true, needs: "k:1"}},
		"a copy with a known place":              {{routed: a + " " + k}, {routed: b + " " + k, database: "copy", needs: "b:1"}},
		"another database number":                {{routed: "redis=a:1"}, {routed: "redis=a:1/0"}, {routed: "redis=a:1/1", needs: "a:1"}, {routed: "redis=a:1/1", confirmed: "a:1"}},
		"another vhost":                          {{routed: "amqp=a:1/shop"}, {routed: "amqp=a:1", needs: "a:1"}, {routed: "amqp=a:1/shop amqp=a:1/mail"}},
		"another path elsewhere":                 {{routed: "http=a:1/in"}, {routed: "http=a:1/other"}},
		"the same server":                        {{routed: a, server: "1"}, {routed: b, server: "1"}, {routed: b, server: "2"}, {routed: "nats=c:1", server: "2"}},
		"a port-forward":                         {{routed: a, server: "1"}, {routed: "nats=localhost:1", server: "1", needs: "localhost:1"}},
		"one that was printed for another space": {{routed: a}, {routed: "redis=r:1", needs: "r:1"}, {routed: "redis=r:1/1", pasted: true, needs: "r:1"}},
		"a confirmed place without an event":     {{routed: a + " " + k}, {routed: b + " " + k, confirmed: "b:1", unused: b}, {routed: b + " " + k, needs: "b:1", partial: true}},
		"a copy of the server":                   {{routed: a, server: "1"}, {routed: b, server: "2", needs: "b:1"}, {routed: b, needs: "b:1"}},
		"the same server's other space":          {{routed: "redis=a:1", server: "1"}, {routed: "redis=b:1/1", server: "1", needs: "b:1"}},
		"a confirmed file":                       {{routed: a}, {routed: "file", confirmed: "file"}, {routed: "file"}, {routed: a}, {routed: "file", needs: "file"}},
		"two moves at once":                      {{routed: a}, {routed: b + " " + k, needs: "b:1,k:1"}, {routed: b + " " + k, confirmed: "b:1,k:1"}},
		"a handler":                              {{routed: "handler"}, {routed: "handler"}, {routed: "stdout", needs: "stdout"}, {routed: a, needs: "a:1"}},
		"own addresses":                          {{routed: a}, {routed: "nats"}, {routed: b, needs: "b:1"}, {routed: "kafka", needs: "kafka"}},
		"a Go program":                           {{routed: "go"}, {routed: "stdout", needs: "stdout"}, {routed: a}, {routed: k, needs: "k:1"}, {routed: "go"}},
		"loopback after a relay":                 {{routed: "http=localhost:1"}, {routed: "http=127.0.0.1:1"}, {routed: "http=[::1]:2", needs: "localhost:2"}, {routed: "http=localhost:2", after: time.Minute}},
		"loopback after a single run":            {{routed: "http=localhost:1", once: true}, {routed: "nats=localhost:2"}},
		"loopback and another host":              {{routed: "nats=localhost:1"}, {routed: a, after: time.Hour, needs: "a:1"}, {routed: "stdout", needs: "stdout"}},
		"another host and loopback":              {{routed: a, once: true}, {routed: "nats=localhost:1", after: time.Hour, needs: "localhost:1"}},
	} {
		stored, printed, now := "", "", time.Unix(1_700_000_000, 0)
		for i, r := range runs {
			record, err := place.Decode(stored)
			testutil.Must(t, err)
			now = now.Add(r.after)
			relay := place.Relay{
				Routed: placesIn(r.routed), Listed: placesIn(r.listed), Confirmed: r.confirmed, ID: strings.Repeat("r", i+1), Leads: true, Once: r.once, Leaving: true,
			}
			relay.Database, relay.Servers, relay.Asked = r.database, map[place.Place]string{}, true
			for _, p := range relay.Routed {
				relay.Servers[p] = r.server
			}
			if r.pasted {
				relay.Confirmed = printed
			}
			refusal := record.Refusal(relay, now)
			printed = refusal.Confirmation
			if needs := databaseMark.ReplaceAllString(printed, ""); needs != r.needs || (refusal.Cause == "") != (needs == "") || refusal.Partial != r.partial {
				t.Errorf("%s, run %d: %+v, want %q; the record is %s", name, i, refusal, r.needs, stored)
			}
			if !r.idle {
				relay.Proven = placesIn(strings.Replace(r.routed, r.unused, "", 1))
			}
			record = record.After(relay, now)
			if stored = record.Encode(); record.After(relay, now).Encode() != stored {
				t.Errorf("%s, run %d: the record %s does not come to rest", name, i, stored)
			}
		}
	}
}

var databaseMark = regexp.MustCompile(`@\w+`)

func TestRecord_APlaceOfSchema8TakesItsSpaceFromTheNextDelivery(t *testing.T) {
	const old = `{"kind":"redis","hosts":"a:1"}`
	right, stray := place.Relay{Routed: placesIn("redis=a:1/2")}, place.Relay{Routed: placesIn("redis=a:1/3")}
	right.Proven = right.Routed
	for _, list := range []string{old, old + "," + old} { // such a relay can write a place twice
		record, err := place.Decode(`{"in_use":[` + list + `],"accepted":[` + list + `]}`)
		testutil.Must(t, err)
		record = record.After(right, time.Now())
		if len(record.InUse) != 1 || record.Refusal(right, time.Now()).Cause != "" || record.Refusal(stray, time.Now()).Cause == "" {
			t.Errorf("the record is %s", record.Encode())
		}
	}
}

func TestWithin_KeepsNoPartOfAPassword(t *testing.T) {
	for path, want := range map[string]string{"cret@a/shop": "shop", "cret@a": "/"} {
		if got := place.New("amqp", "a:1").Within(path).Space; got != want {
			t.Errorf("%s: %q, want %q", path, got, want)
		}
	}
}
