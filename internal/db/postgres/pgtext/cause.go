package pgtext

import (
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// refusedTLS is the text of pgx for a server that offers no TLS. It has no error value.
const refusedTLS = "server refused TLS connection"

// RealCause shortens the error of a failed connection. With sslmode=prefer, pgx tries each
// address with and without TLS and reports both attempts. The result omits repeated lines, and
// the refusal of TLS if a later attempt got further. It wraps err.
func RealCause(err error) error {
	if _, ok := errors.AsType[*pgconn.ConnectError](err); !ok {
		return err
	}
	lines := strings.Split(err.Error(), "\n\t")
	var attempts []string
	for _, line := range lines[1:] {
		address, _, _ := strings.Cut(line, ": ")
		superseded := strings.HasSuffix(line, refusedTLS) && slices.ContainsFunc(lines[1:], func(other string) bool {
			return strings.HasPrefix(other, address+": ") && !strings.HasSuffix(other, refusedTLS)
		})
		if !superseded && !slices.Contains(attempts, line) {
			attempts = append(attempts, line)
		}
	}
	if len(attempts) == 0 {
		return err
	}
	return errclass.Reword(err, lines[0]+" "+strings.Join(attempts, "; "))
}

// RefusedTLS reports whether a connection failed only because the server offers no TLS.
func RefusedTLS(err error) bool { return strings.HasSuffix(RealCause(err).Error(), refusedTLS) }
