package sqldialect

import (
	"context"
	"crypto/tls"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"net/textproto"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// An outage uses no attempt, so a handler's error that is mistaken for one holds its key forever. It
// needs evidence that a connection failed or that time ran out. The interface net.Error is none: every
// error of a system call implements it, and so does that of a URL which does not parse.

var outages = []error{
	driver.ErrBadConn, sql.ErrConnDone, net.ErrClosed,
	syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.ECONNABORTED, syscall.EHOSTUNREACH, syscall.ENETUNREACH,
	context.DeadlineExceeded, context.Canceled, os.ErrDeadlineExceeded,
}

func showsOutage(err error) bool {
	if slices.ContainsFunc(outages, func(outage error) bool { return errors.Is(err, outage) }) {
		return true
	}
	return timedOut(err) || networkFailed(err) || pgxDisconnected(err) || smtpClosed(err)
}

// smtpClosed reports the answer with which a mail server that is unavailable ends a connection.
func smtpClosed(err error) bool {
	const notAvailable = 421
	answer, ok := errors.AsType[*textproto.Error](err)
	return ok && answer.Code == notAvailable
}

func isEOF(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

func wraps[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

func timedOut(err error) bool {
	e, ok := errors.AsType[net.Error](err)
	return ok && e.Timeout()
}

func networkFailed(err error) bool {
	switch {
	case wraps[*net.AddrError](err), wraps[*net.ParseError](err), wraps[net.UnknownNetworkError](err):
		return false // the address is malformed, so nothing was tried
	case wraps[*net.OpError](err), wraps[*net.DNSError](err), wraps[*tls.CertificateVerificationError](err):
		return true
	}
	request, ok := errors.AsType[*url.Error](err)
	return ok && !isWrongRequest(request)
}

// wrongRequest matches the errors of net/http that no server can cure. They have no types.
var wrongRequest = regexp.MustCompile(`^(unsupported protocol scheme|http: no Host|http: ContentLength=|net/http: invalid|stopped after \d+ redirects|failed to parse Location)`)

// isWrongRequest tells a mistake in a request from the many ways in which a connection, a proxy or
// a stream of HTTP/2 can fail.
func isWrongRequest(e *url.Error) bool {
	return e.Op == "parse" || wraps[*os.PathError](e) || wrongRequest.MatchString(fmt.Sprint(e.Err))
}

// pgxDisconnected goes by texts and methods, because this package imports no driver.
func pgxDisconnected(err error) bool {
	if wrapsText(err, "conn closed") { // pgconn.ErrConnClosed
		return true
	}
	if isEOF(err) && strings.Contains(err.Error(), "failed to connect to `") { // pgconn.ConnectError
		return true
	}
	unsent, ok := errors.AsType[interface {
		error
		SafeToRetry() bool
	}](err)
	return ok && unsent.SafeToRetry() && unsent.Error() != "conn busy" // the caller left a query open
}
