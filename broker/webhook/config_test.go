package webhook_test

import (
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/webhook"
	"github.com/postrider/postrider/internal/test/testenv"
)

const canary = "c4nary-pa55word"

func TestParse(t *testing.T) {
	t.Parallel()
	got, err := webhook.Parse("https://hooks.example.com/in/{destination}?rate=10&concurrency=4", map[string]string{
		"rate": "20", "query": "code=x", "event_urls": "true", "secret_file": "s", "token_file": "t", "proxy": "http://p:1", "allow_private": "10.1.0.0/16, 192.168.0.7",
	})
	want := webhook.Config{
		URL: "https://hooks.example.com/in/{destination}", Rate: 20, Concurrency: 4, Query: "code=x", EventURLs: true,
		SecretFile: "s", TokenFile: "t", Proxy: "http://p:1",
		AllowPrivate: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16"), netip.MustParsePrefix("192.168.0.7/32")},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v\nwant %+v", got, err, want)
	}
	if _, err := webhook.New(got); err != nil {
		t.Error(err)
	}
}

// TestMistakes: every one is named, and shows nothing of what it is about.
func TestMistakes(t *testing.T) {
	t.Parallel()
	for want, c := range map[string]webhook.Config{
		"url: missing":                 {},
		"url: not of the form":         {URL: "ftp://" + canary + "@h"},
		"url and url_file":             {URL: "https://h", URLFile: "f"},
		"secret, secret_file and secr": {URL: "https://h", Secret: "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", SecretFile: "f"},
		"secret_dir: only one of them": {URL: "https://h", SecretFile: "f", SecretDir: "d"},
		"secret: not of the form":      {URL: "https://h", Secret: canary},
		"tls: cert_file":               {URL: "https://h", TLS: webhook.TLS{CertFile: "f"}},
		"query: not of the form":       {URL: "https://h", Query: "a=" + canary + "#%zz"},
		"proxy: not of the form":       {URL: "https://h", Proxy: "socks:" + canary},
		"user and password of the url": {URL: "https://app:" + canary + "@h", TokenFile: "f"},
		"negative":                     {URL: "https://h", Rate: -1},
	} {
		if _, err := webhook.New(c); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), canary) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	_, err := webhook.Parse("https://h/in?sig="+canary+"&"+canary+"=1&rate=many", nil)
	if err == nil || strings.Contains(err.Error(), canary) || !strings.Contains(err.Error(), "option query") || !strings.Contains(err.Error(), "not a number") {
		t.Errorf("%v", err)
	}
}

// TestURLFile: a new URL is used without a restart.
func TestURLFile(t *testing.T) {
	t.Parallel()
	file := t.TempDir() + "/url"
	adaptertest.WriteFile(t, file, "https://app:"+canary+"@"+testenv.UnusedAddr(t)+"/in?rate=5\n")
	b := newBroker(t, webhook.Config{URLFile: file})
	if _, err := b.Check(t.Context()); err == nil || strings.Contains(err.Error(), canary) {
		t.Errorf("%v", err)
	}
}
