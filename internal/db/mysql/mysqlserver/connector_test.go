package mysqlserver

import (
	"context"
	"database/sql/driver"
	"net"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/db/switchover"
)

// splittingProxy sends queries to a replica, except in a transaction.
type splittingProxy struct {
	session
	inTransaction bool
	refusal       error
}

func (p *splittingProxy) ExecContext(_ context.Context, query string, _ []driver.NamedValue) (driver.Result, error) {
	p.inTransaction = query == "START TRANSACTION"
	return driver.ResultNoRows, nil
}

func (p *splittingProxy) QueryContext(context.Context, string, []driver.NamedValue) (driver.Rows, error) {
	if p.inTransaction {
		return textRow{"1", "primary", "writable"}, p.refusal
	}
	return textRow{"2", "replica", ""}, p.refusal
}

func (*splittingProxy) Close() error { return nil }

type textRow []string

func (r textRow) Columns() []string { return r }
func (textRow) Close() error        { return nil }

func (r textRow) Next(values []driver.Value) error {
	for i, text := range r[:len(values)] {
		values[i] = []byte(text)
	}
	return nil
}

func TestIdentify_FindsThePrimaryBehindASplittingProxy(t *testing.T) {
	t.Parallel()
	proxy := &splittingProxy{}
	if s, err := Identify(t.Context(), proxy); err != nil || s.Name != "primary" || !s.Writable || proxy.inTransaction {
		t.Errorf("%+v, %v, still in a transaction: %v", s, err, proxy.inTransaction)
	}
}

func TestTrack_TellsARefusalFromAPassingFailure(t *testing.T) {
	t.Parallel()
	const unknownVariable, interrupted = 1193, 1317
	for number, usable := range map[uint16]bool{unknownVariable: true, interrupted: false} {
		refusal := &mysql.MySQLError{Number: number, SQLState: [5]byte([]byte("HY000"))}
		conn, err := track(t.Context(), switchover.New(nil), &tracked{session: &splittingProxy{refusal: refusal}, noteClosed: func() {}})
		if (err == nil) != usable || Unidentified(conn) != usable {
			t.Errorf("error %d: %v, unidentified: %v", number, err, Unidentified(conn))
		}
	}
}

func TestTrack_AMoveClosesTheSocketToTheOldServer(t *testing.T) {
	t.Parallel()
	socket, server := net.Pipe()
	defer server.Close()
	other := &splittingProxy{refusal: &mysql.MySQLError{Number: 1193, SQLState: [5]byte([]byte("HY000"))}}
	tracker := switchover.New(func(context.Context) (switchover.Probe, error) { return probe{&splittingProxy{}}, nil })
	defer tracker.Close()
	if _, err := track(t.Context(), tracker, &tracked{session: other, socket: socket}); err != nil {
		t.Fatal(err)
	}
	if r, err := tracker.Check(t.Context(), ""); err != nil || !r.Moved {
		t.Fatalf("%+v, %v", r, err)
	}
	if socket.SetDeadline(time.Time{}) == nil {
		t.Error("the socket is open, so a statement on it would wait for its timeout")
	}
}
