package mongobase

import (
	"errors"
	"math"
	"net"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/description"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/dns"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/topology"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/outbox"
)

// withoutDNS replaces the driver's resolver with one that knows no name, and counts its queries.
func withoutDNS(t *testing.T) (queries *int) {
	queries, system := new(0), *dns.DefaultResolver
	t.Cleanup(func() { *dns.DefaultResolver = system })
	*dns.DefaultResolver = dns.Resolver{
		LookupTXT: func(string) ([]string, error) { *queries++; return nil, nil },
		LookupSRV: func(_, _, name string) (string, []*net.SRV, error) {
			*queries++
			return "", nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
		},
	}
	return queries
}

func TestParseURL(t *testing.T) {
	queries := withoutDNS(t)
	for _, url := range []string{
		"mongodb://127.0.0.1/shop",
		"mongodb://user:secret@a.invalid:1,b.invalid:2/shop?replicaSet=rs0&w=1",
		"mongodb+srv://user:secret@cluster.example.invalid/shop",
		"mongodb+srv://cluster.example.invalid/shop?srvMaxHosts=2&retryWrites=true",
	} {
		if database, err := ParseURL(url); database != "shop" || err != nil {
			t.Errorf("%s: %q, %v", url, database, err)
		}
	}
	for _, url := range []string{
		"", "postgres://user:secret@host/shop", "mongodb://user:secret@host", "mongodb://user:secret@host/?w=1",
		"mongodb://user:secret@host/admin", "mongodb://user:secret/x@host/shop", "mongodb://user:x@secret@host/shop",
		"mongodb://user:secret%zz@host/shop", "mongodb://user:secret/shop", "mongodb://host/shop?tls=secret",
		"mongodb+srv://user:secret@host.invalid:1/shop", "mongodb+srv://a.invalid,b.invalid/shop",
	} {
		if _, err := ParseURL(url); err == nil || strings.Contains(err.Error(), "secret") || errclass.HintOf(err) == "" {
			t.Errorf("%s: %v", url, err)
		}
	}
	if *queries != 0 {
		t.Errorf("%d DNS queries", *queries)
	}
}

func TestParseURL_SaysWhichOptionIsWrong(t *testing.T) {
	for _, option := range []string{"retryWrites=True", "authMechanism=UNKNOWN", "amp;tls=true"} {
		_, err := ParseURL("mongodb://user:secret@127.0.0.1/shop?w=1&" + option)
		wantRefusal(t, err, "option 2 ")
	}
}

func TestWrap_SaysHowToInitiateAReplicaSet(t *testing.T) {
	ghost := description.Topology{Servers: []description.Server{{Kind: description.ServerKindRSGhost}}}
	for _, err := range []error{topology.ServerSelectionError{Desc: ghost}, hello{Ghost: true, Wire: oldestWire}.unfit()} {
		if hint := errclass.HintOf(Wrap("open", err)); !strings.Contains(hint, "rs.initiate()") {
			t.Errorf("%v: the hint is %q", err, hint)
		}
	}
}

func TestConnect_AFailedLookUpIsTriedAgain(t *testing.T) {
	queries := withoutDNS(t)
	_, err := Connect(t.Context(), "mongodb+srv://user:secret@cluster.example.invalid/shop", Options{})
	if err == nil || *queries == 0 || errclass.IsMisconfigured(err) || errclass.HintOf(err) == "" || strings.Contains(err.Error(), "secret") {
		t.Errorf("after %d queries: %v", *queries, err)
	}
}

func TestHello_RefusesWhatCannotKeepTheGuarantees(t *testing.T) {
	for want, h := range map[string]hello{
		"7.0":        {Message: RouterMessage, Writable: true, Wire: oldestWire - 1},
		"standalone": {Writable: true, Wire: oldestWire},
		"older":      {SetName: "rs0", Writable: true, Wire: oldestWire - 1},
	} {
		if wantRefusal(t, h.unfit(), want); !errclass.IsMisconfigured(h.unfit()) {
			t.Errorf("%s is not final", want)
		}
	}
	if err := (hello{SetName: "rs0", Wire: oldestWire}).unfit(); !errors.Is(err, errNotPrimary) {
		t.Errorf("a secondary: %v", err)
	}
}

func TestCheckNames(t *testing.T) {
	must(t, CheckNames(outbox.Names{Schema: "shop", Prefix: "My Events", Table: "a.b"}))
	for field, names := range map[string][]outbox.Names{
		"Schema": {{Schema: "a.b"}, {Schema: "local"}},
		"Prefix": {{Prefix: "a$"}, {Prefix: strings.Repeat("x", 190)}, {Prefix: "system.x"}},
		"Table":  {{Table: "outbox_dead"}, {Table: "a\x00"}},
		"Inbox":  {{Inbox: "outbox"}},
	} {
		for _, n := range names {
			if e, ok := errors.AsType[*outbox.NameError](CheckNames(n)); !ok || e.Field != field {
				t.Errorf("%+v: %v", n, e)
			}
		}
	}
}

func TestIDOf_KeepsTheOrderBeyond2038(t *testing.T) {
	var last int64
	for _, seq := range []bson.Timestamp{{T: 1}, {T: math.MaxInt32, I: math.MaxInt32}, {T: math.MaxInt32 + 1}, {T: math.MaxUint32, I: math.MaxInt32}} {
		id := IDOf(seq)
		if id.Int() <= last || SeqOf(id) != seq {
			t.Errorf("%v is %d, after %d", seq, id.Int(), last)
		}
		last = id.Int()
	}
}

func FuzzDecode(f *testing.F) {
	for _, changes := range []bson.M{nil, {"headers": bson.M{"a": "b"}, "held": true, "lane": 1.5}} {
		doc, err := bson.Marshal(event(changes))
		must(f, err)
		f.Add(doc)
	}
	f.Fuzz(func(t *testing.T, doc []byte) {
		e := Decode(doc)
		if e.Verify(); len(e.Broken) > 0 && e.Flaw == "" || e.ID.Int() < 0 {
			t.Errorf("row %d, broken %v, flaw %q", e.ID.Int(), e.Broken, e.Flaw)
		}
	})
}

func TestSetTimeouts_AHeartbeatComesWhileACallWaitsForAPrimary(t *testing.T) {
	t.Parallel()
	for query, want := range map[string]time.Duration{
		"":                               2500 * time.Millisecond,
		"serverSelectionTimeoutMS=2000":  time.Second,
		"serverSelectionTimeoutMS=1":     500 * time.Millisecond,
		"serverSelectionTimeoutMS=60000": 10 * time.Second,
		"heartbeatFrequencyMS=30000":     30 * time.Second,
	} {
		settings := options.Client().ApplyURI("mongodb://127.0.0.1/?" + query)
		setTimeouts(settings, 5*time.Second)
		if err := settings.Validate(); err != nil || *settings.HeartbeatInterval != want {
			t.Errorf("%q: a heartbeat every %v, want %v: %v", query, *settings.HeartbeatInterval, want, err)
		}
	}
}
