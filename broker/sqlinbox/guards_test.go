package sqlinbox_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// An identity that is empty, cut or changed could make an event the duplicate of another.
func TestPublish_RefusesWhatAnInboxWouldAlter(t *testing.T) {
	t.Parallel()
	s := newFile(t)
	b := newBroker(t, s.config(sqlinbox.Config{}))
	withHeader := event("header")
	withHeader.Headers = map[string]string{"note": "\xff"}
	for name, e := range map[string]relay.Event{
		"no identity": event(""), "a long identity": event(strings.Repeat("x", 1025)), "an identity with NUL": event("a\x00b"),
		"a header that is not UTF-8": withHeader,
	} {
		if err := publishOne(t, b, e); !relay.IsPermanent(err) {
			t.Errorf("%s: %v, want a permanent error", name, err)
		}
	}
	s.wantApplied(t, "")
}

func TestMySQL_ARequestWithoutAnAnswerIsNeitherDeliveredNorRefused(t *testing.T) {
	t.Parallel()
	server := testenv.MariaDB(t)
	s, proxy := newMySQLShard(t, server, mysqlShard), testenv.Proxy(t, server.Addr())
	b := newBroker(t, s.config(sqlinbox.Config{URL: "sql+" + proxy.URL(t, s.relay)}))
	e := event("unanswered")
	held := proxy.PauseBefore(func(request []byte) bool { return bytes.Contains(request, []byte("COMMIT;")) })
	result := make(chan error, 1)
	go func() { result <- b.Publish(t.Context(), []relay.Event{e})[0] }()
	select {
	case <-held:
	case err := <-result:
		t.Fatalf("the request was not held: %v", err)
	}
	proxy.Cut()
	if err := <-result; err == nil || !unknown(err) {
		t.Errorf("got %v, want an error that leaves the outcome open", err)
	}
	proxy.Resume()
	testutil.Must(t, publishOne(t, b, e))
	s.wantApplied(t, "unanswered")
}
