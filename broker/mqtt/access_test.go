package mqtt_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/mqtt"
	"github.com/postrider/postrider/internal/contract/passive"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

const secret = "s3cret-of-the-broker"

func TestAccess_UserAndPassword(t *testing.T) {
	t.Parallel()
	s := testenv.StartMosquitto(t, testenv.MosquittoConfig{User: "u", Password: secret})
	dir := t.TempDir()
	adaptertest.WriteFile(t, filepath.Join(dir, "url"), s.URL()+"\n")
	adaptertest.WriteFile(t, filepath.Join(dir, "password"), secret+"\n")
	for name, cfg := range map[string]mqtt.Config{
		"url":           {URL: s.URL()},
		"url_file":      {URLFile: filepath.Join(dir, "url")},
		"password_file": {URL: "mqtt://u@" + s.Addr(), PasswordFile: filepath.Join(dir, "password")},
	} {
		cfg.AcceptDrops = true
		if err := publishOne(t, newBroker(t, cfg), event("e", "access", nil)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	b := newBroker(t, mqtt.Config{AcceptDrops: true, URL: "mqtt://u:wrong-" + secret + "@" + s.Addr()})
	err := publishOne(t, b, event("e", "access", nil))
	if !relay.IsUnavailable(err) || relay.HintOf(err) == "" || strings.Contains(err.Error(), secret) {
		t.Errorf("wrong password: %v (hint %q), want unavailable, a hint and no password", err, relay.HintOf(err))
	}
}

// TestAccess_RotatedPassword: the next connection uses what the file holds then.
func TestAccess_RotatedPassword(t *testing.T) {
	t.Parallel()
	s := testenv.StartMosquitto(t, testenv.MosquittoConfig{User: "u", Password: "first"})
	file := filepath.Join(t.TempDir(), "url")
	adaptertest.WriteFile(t, file, s.URL())
	b := newBroker(t, mqtt.Config{AcceptDrops: true, URLFile: file})
	testutil.Must(t, publishOne(t, b, event("e1", "access", nil)))
	s.Stop()
	s.Configure(testenv.MosquittoConfig{User: "u", Password: "second"})
	adaptertest.WriteFile(t, file, s.URL())
	s.Start()
	adaptertest.WaitFor(t, "published with the new password", func() bool { return publishOne(t, b, event("e2", "access", nil)) == nil })
}

func TestAccess_TLS(t *testing.T) {
	t.Parallel()
	s := testenv.StartMosquitto(t, testenv.MosquittoConfig{TLS: true, VerifyClients: true})
	cert, key := s.ClientCert()
	b := newBroker(t, mqtt.Config{AcceptDrops: true, URL: s.URL(), TLS: mqtt.TLS{CAFile: s.CAFile(), CertFile: cert, KeyFile: key}})
	if err := publishOne(t, b, event("e", "access", make([]byte, 100_000))); err != nil {
		t.Error(err)
	}
	for name, tls := range map[string]mqtt.TLS{
		"no client certificate": {CAFile: s.CAFile()},
		"unknown authority":     {CertFile: cert, KeyFile: key},
		"missing file":          {CAFile: "/nowhere/ca.pem"},
	} {
		b := newBroker(t, mqtt.Config{AcceptDrops: true, URL: s.URL(), TLS: tls})
		if err := publishOne(t, b, event("e", "access", nil)); !relay.IsUnavailable(err) {
			t.Errorf("%s: %v, want unavailable", name, err)
		}
	}
}

// TestS75_ForbiddenTopic: a PUBACK that says "not authorized" makes the topic
// unavailable. Debian's Mosquitto 2.0.11 ends the connection after it, so that the
// answer may be lost and the next call may have to connect.
func TestS75_ForbiddenTopic(t *testing.T) {
	t.Parallel()
	s := testenv.StartMosquitto(t, testenv.MosquittoConfig{User: "u", Password: "p", ACL: "user u\ntopic write open/#"})
	b := newBroker(t, mqtt.Config{AcceptDrops: true, URL: s.URL()})
	adaptertest.WaitFor(t, "a refusal with its hint", func() bool {
		err := publishOne(t, b, event("closed", "closed/a", nil))
		if err == nil || relay.IsPermanent(err) || relay.IsRejected(err) {
			t.Fatalf("%v, want unavailable", err)
		}
		return relay.IsUnavailable(err) && strings.Contains(relay.HintOf(err), "allow the broker's user")
	})
	adaptertest.WaitFor(t, "another topic is open", func() bool { return publishOne(t, b, event("open", "open/a", nil)) == nil })
}

// TestAccess_SameClientID: two relays of one name throw each other out; an error
// says so, and they do not come back at once each time.
func TestAccess_SameClientID(t *testing.T) {
	t.Parallel()
	s := testenv.StartMosquitto(t, testenv.MosquittoConfig{})
	named, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var both sync.WaitGroup
	for range 2 {
		b := newBroker(t, mqtt.Config{AcceptDrops: true, URL: s.URL(), ClientID: "same"})
		both.Go(func() {
			for named.Err() == nil {
				if err := publishOne(t, b, event("e", "access", nil)); strings.Contains(relay.HintOf(err), "client_id") {
					cancel()
				}
			}
		})
	}
	both.Wait()
	if !errors.Is(named.Err(), context.Canceled) {
		t.Error("no error names client_id")
	}
}

func TestMissingURLFile(t *testing.T) {
	t.Parallel()
	b := newBroker(t, mqtt.Config{URLFile: filepath.Join(os.TempDir(), "no", "such", "file")})
	if err := publishOne(t, b, event("e", "x", nil)); !relay.IsUnavailable(err) || !strings.Contains(err.Error(), "url_file") {
		t.Errorf("%v, want unavailable and the option's name", err)
	}
}

func TestAccess_APassiveCheckLeavesTheClientIDToTheRelay(t *testing.T) {
	t.Parallel()
	s := testenv.StartMosquitto(t, testenv.MosquittoConfig{})
	proxy := testenv.Proxy(t, s.Addr())
	claimed := proxy.PauseBefore(func(request []byte) bool { return strings.Contains(string(request), "the-relay") })
	_, err := newBroker(t, mqtt.Config{URL: proxy.URL(t, s.URL()), ClientID: "the-relay"}).Check(passive.With(t.Context()))
	select {
	case <-claimed:
		t.Error("the check has used the relay's client id")
	default:
		if err != nil {
			t.Error(err)
		}
	}
}

func TestAccess_APassiveCheckOfAServerThatRequiresTheClientID(t *testing.T) {
	t.Parallel()
	s := testenv.StartMosquitto(t, testenv.MosquittoConfig{Extra: "clientid_prefixes the-relay"})
	for id, works := range map[string]bool{"the-relay": true, "another": false} {
		_, err := newBroker(t, mqtt.Config{URL: s.URL(), ClientID: id}).Check(passive.With(t.Context()))
		if (err == nil) != works {
			t.Errorf("client id %q: %v", id, err)
		}
	}
}
