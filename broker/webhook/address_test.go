package webhook

import (
	"net/url"
	"path"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/destination"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestEscapeToken(t *testing.T) {
	t.Parallel()
	for token, want := range map[string]string{
		"order-17":        "order-17",
		"orders.created":  "orders.created",
		"a b+c":           "a%20b%2Bc",
		"a/b?c#d":         "a%2Fb%3Fc%23d",
		"späti":           "sp%C3%A4ti",
		"100%":            "100%2525",
		"..":              "%252E%252E",
		"../../admin":     "%252E%252E%2F%252E%252E%2Fadmin",
		`..\x`:            "%252E%252E%5Cx",
		"a/./b":           "a%2F%252E%2Fb",
		"":                "%25",
		"https://evil/..": "https%3A%2F%2Fevil%2F%252E%252E",
	} {
		if got := escape(token); got != want {
			t.Errorf("%q: %s, want %s", token, got, want)
		}
	}
}

// FuzzEscapeToken: reversible, and one piece of a path also where a server decodes
// first and cleans the path then.
func FuzzEscapeToken(f *testing.F) {
	for _, seed := range []string{"", "%", "%2E", "..", "../x", `.\..`, "a/../../b", "\x00\xff", "日本", "%25", "a//b", "..;/x"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, token string) {
		escaped := escape(token)
		if got := UnescapeToken(escaped); got != token {
			t.Fatalf("%q: %q came back from %s", token, got, escaped)
		}
		u, err := url.Parse("https://host/hooks/" + escaped + "/end")
		if err != nil || u.EscapedPath() != "/hooks/"+escaped+"/end" {
			t.Fatalf("%q: %v, path %s", token, err, u.EscapedPath())
		}
		if cleaned := path.Clean(strings.ReplaceAll(u.Path, `\`, "/")); !strings.HasPrefix(cleaned, "/hooks/") || !strings.HasSuffix(cleaned, "/end") {
			t.Fatalf("%q: a server that decodes first sees %s", token, cleaned)
		}
	})
}

var hash = destination.Hash

func TestResolve(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		cfg              Config
		topic, to        string
		want, class, dst string
	}{
		"one URL":               {Config{URL: "https://h/in"}, "orders", "orders", "https://h/in", "", "url"},
		"one URL, debezium":     {Config{URL: "https://h/in"}, "orders", "outbox.event.orders", "https://h/in", "", "url"},
		"one URL, odd topic":    {Config{URL: "https://h/in"}, "a b", "a%20b", "https://h/in", "", "url"},
		"its query":             {Config{URL: "https://h/in", Query: "code=x"}, "orders", "orders", "https://h/in?code=x", "", "url"},
		"a place":               {Config{URL: "https://h/in/{destination}/x"}, "orders", "orders", "https://h/in/orders/x", "", "orders"},
		"a place, own path":     {Config{URL: "https://h/in/{destination}"}, "orders", "v1/17%2F8", "https://h/in/v1/17%2F8", "", "#" + hash("v1/17%2F8")},
		"encoded base":          {Config{URL: "https://h/a%2Fb/{destination}"}, "t", "t", "https://h/a%2Fb/t", "", "t"},
		"no place":              {Config{URL: "https://h/in"}, "orders", "v1/orders", "", "unavailable", "#" + hash("v1/orders")},
		"whole URL":             {Config{URL: "https://h/in"}, "orders", "https://other:8443/x?y=1", "https://other:8443/x?y=1", "", "other:8443#" + hash("https://other:8443/x?y=1")},
		"token in a host":       {Config{URL: "https://h/in"}, "orders", "https://" + escape("evil/?") + ".example.com/x", "", "permanent", "#" + hash("https://evil%2F%3F.example.com/x")},
		"URL in an event":       {Config{URL: "https://h/in", EventURLs: true}, "t", escape("https://a.example/x?y=%20&z=.."), "https://a.example/x?y=%20&z=..", "", "#" + hash(escape("https://a.example/x?y=%20&z=.."))},
		"not allowed in events": {Config{URL: "https://h/in/{destination}"}, "t", escape("https://a.example/x"), "https://h/in/https%3A%2F%2Fa.example%2Fx", "", "#" + hash(escape("https://a.example/x"))},
		"unencrypted in events": {Config{URL: "https://h/in", EventURLs: true}, "t", escape("http://a.example/x"), "", "permanent", "#" + hash(escape("http://a.example/x"))},
		"no host in events":     {Config{URL: "https://h/in", EventURLs: true}, "t", escape("https:///x"), "", "permanent", "#" + hash(escape("https:///x"))},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, err := New(c.cfg)
			testutil.Must(t, err)
			a, err := b.read()
			testutil.Must(t, err)
			e := relay.Event{Topic: c.topic, Destination: c.to}
			got, err := a.resolve(&e)
			switch {
			case c.class == "" && (err != nil || got.url.String() != c.want):
				t.Errorf("%v, %v, want %s", got, err, c.want)
			case c.class == "permanent" && !relay.IsPermanent(err), c.class == "unavailable" && !relay.IsUnavailable(err):
				t.Errorf("%v, want it %s", err, c.class)
			}
			if got := b.Destination(e); got != c.dst {
				t.Errorf("destination %q, want %q", got, c.dst)
			}
		})
	}
}

func TestResolve_ImpossibleHostIsTheEventsFault(t *testing.T) {
	t.Parallel()
	a := &access{cfg: &Config{}, base: &base{text: "https://own..test/"}}
	label := strings.Repeat("a", 63)
	for host, impossible := range map[string]bool{
		label + ".test": false, "a.test.:65535": false, "[::1]:80": false, "own..test": false,
		label + "a.test": true, "a..test": true, "a.test:65536": true, strings.Repeat(label+".", 4) + "test": true,
	} {
		_, err := a.resolve(&relay.Event{Destination: "https://" + host + "/"})
		if (err != nil) != impossible || relay.IsPermanent(err) != impossible {
			t.Errorf("%s: %v, want a permanent failure: %t", host, err, impossible)
		}
	}
}
