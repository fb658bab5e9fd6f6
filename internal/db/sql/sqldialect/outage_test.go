package sqldialect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/textproto"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func errorOf[V any](_ V, err error) error { return err }

// hangUp returns the address of a server that ends each connection without an answer.
func hangUp(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Read(make([]byte, 4096))
			_ = conn.Close()
		}
	}()
	return listener.Addr().String()
}

func TestClassify_AnOutageNeedsAConnectionOrATimeout(t *testing.T) {
	absent, server := filepath.Join(t.TempDir(), "absent"), hangUp(t)
	for name, c := range map[string]struct {
		err                 error
		ofHandler, ofDriver Class
	}{
		"a missing file":       {errorOf(os.ReadFile(absent)), Refused, Unavailable},
		"a failed rename":      {os.Rename(absent, absent+"2"), Refused, Unavailable},
		"a malformed URL":      {errorOf(url.Parse("http://shop example/")), Refused, Unavailable}, //nolint:staticcheck // it must be malformed
		"an unknown scheme":    {errorOf(http.Get("htp://" + server)), Refused, Unavailable},
		"a port out of range":  {errorOf(net.Dial("tcp", "127.0.0.1:99999")), Refused, Unavailable},
		"a malformed network":  {&net.ParseError{Type: "CIDR address", Text: "x"}, Refused, Unavailable},
		"the driver's words":   {errors.New("invalid connection between two flights"), Refused, Refused},
		"truncated JSON":       {json.NewDecoder(strings.NewReader(`{"id":`)).Decode(new(any)), Refused, Unavailable},
		"empty input":          {io.EOF, Refused, Unavailable},
		"a failed dial":        {errorOf(net.Dial("unix", absent)), Unavailable, Unavailable},
		"a failed lookup":      {&net.DNSError{Err: "no such host", IsNotFound: true}, Unavailable, Unavailable},
		"a URL without a host": {errorOf(http.Get("http:///orders")), Refused, Unavailable},
		"a proxy's failure":    {&url.Error{Op: "Get", Err: errors.New("Bad Gateway")}, Unavailable, Unavailable},
		"HTTP hangs up":        {errorOf(http.Get("http://" + server)), Unavailable, Unavailable},
		"PostgreSQL hangs up":  {errorOf(pgconn.Connect(t.Context(), "postgres://app@"+server+"?sslmode=disable")), Unavailable, Unavailable},
		"SMTP's shutdown":      {&textproto.Error{Code: 421, Msg: "closing"}, Unavailable, Unavailable},
		"an unknown mailbox":   {&textproto.Error{Code: 550, Msg: "no such user"}, Refused, Refused},
		"an exceeded deadline": {context.DeadlineExceeded, Unavailable, Unavailable},
	} {
		if c.err == nil {
			t.Fatalf("%s: no error", name)
		}
		err := fmt.Errorf("handle the order: %w", c.err)
		for _, d := range []*Dialect{Postgres, MySQL, SQLite} {
			if handler, driver := d.ClassifyHandler(err), d.Classify(err); handler != c.ofHandler || driver != c.ofDriver {
				t.Errorf("%s, %s (%v): classes %d and %d, want %d and %d", d.Name, name, err, handler, driver, c.ofHandler, c.ofDriver)
			}
		}
	}
	if got := MySQL.ClassifyHandler(fmt.Errorf("%w (in billing)", errors.New("invalid connection"))); got != Unavailable {
		t.Errorf("a broken connection to MySQL has class %d", got)
	}
}
