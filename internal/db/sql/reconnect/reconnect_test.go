package reconnect

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
)

func TestMayHelp(t *testing.T) {
	t.Parallel()
	for err, want := range map[error]bool{
		&pgconn.PgError{Code: "42501"}:                                      true,
		&pgconn.PgError{Code: "42P01"}:                                      true,
		&pgconn.PgError{Code: "3F000"}:                                      true,
		&pgconn.PgError{Code: "55P03"}:                                      false,
		&pgconn.PgError{Code: "23505"}:                                      false,
		&mysql.MySQLError{Number: 1142, SQLState: [5]byte([]byte("42000"))}: true,
		&mysql.MySQLError{Number: 1213, SQLState: [5]byte([]byte("40001"))}: false,
		context.DeadlineExceeded:                                            false,
	} {
		if got := MayHelp(fmt.Errorf("fetch: %w", err)); got != want {
			t.Errorf("%v: %v, want %v", err, got, want)
		}
	}
}

func TestPacer_SlowsDownWhileARefusalPersists(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var p Pacer
		denied := &pgconn.PgError{Code: "42501"}
		reconnects := func(d time.Duration) (n int) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
				if p.Due(denied) {
					n++
				}
			}
			return n
		}
		if p.Due(nil) {
			t.Error("due without an error")
		}
		for range 2 {
			if n := reconnects(time.Second); n != 3 {
				t.Errorf("%d reconnects in the first second, want 3", n)
			}
			reconnects(time.Minute)
			if n := reconnects(time.Minute); n != 6 {
				t.Errorf("%d reconnects in the second minute, want 6", n)
			}
			time.Sleep(time.Minute)
		}
	})
}
