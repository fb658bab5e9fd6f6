package pgtext_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/postrider/postrider/internal/db/postgres/pgtext"
	"github.com/postrider/postrider/internal/test/testutil"
)

// refuse plays a server that has no TLS and no such database.
func refuse(conn net.Conn) {
	defer conn.Close()
	backend := pgproto3.NewBackend(conn, conn)
	first, _ := backend.ReceiveStartupMessage()
	if _, ok := first.(*pgproto3.SSLRequest); ok {
		_, _ = conn.Write([]byte("N"))
		return
	}
	backend.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "3D000", Message: "no such database"})
	_ = backend.Flush()
}

func TestRealCause(t *testing.T) {
	for mode, want := range map[string]string{"prefer": "no such database", "require": "server refused TLS"} {
		cfg, err := pgconn.ParseConfig("postgres://u@127.0.0.1/d?sslmode=" + mode)
		testutil.Must(t, err)
		cfg.DialFunc = func(context.Context, string, string) (net.Conn, error) {
			client, server := net.Pipe()
			go refuse(server)
			return client, nil
		}
		_, err = pgconn.ConnectConfig(t.Context(), cfg)
		short, needsTLS := pgtext.RealCause(err), mode == "require"
		if text := short.Error(); !strings.Contains(text, want) || strings.Contains(text, "TLS") != needsTLS || pgtext.RefusedTLS(err) != needsTLS || !errors.Is(short, err) {
			t.Errorf("%s: %s", mode, text)
		}
	}
}
