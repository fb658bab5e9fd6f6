package pgserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/conn/failover"
	"github.com/postrider/postrider/internal/db/sql/silence"
)

// avoidFor is how long a silent host comes last. Then the URL's order holds again, because the
// application's own connections go by it.
const avoidFor = silence.DefaultLease

// ShareAmongHosts prepares the settings of one connection whose URL lists several hosts. pgx tries
// them in order, so a silent first host would use up every caller's time.
//
// Each host gets its share of wait, or of the deadline of ctx. Once a host has been silent, it comes
// last instead, so that one that is only slow is still reached. Without target_session_attrs, a
// primary is preferred.
func ShareAmongHosts(ctx context.Context, cc *pgconn.Config, wait time.Duration) {
	all := attempts(cc)
	var answering, silent []*pgconn.FallbackConfig
	hosts := map[string]bool{} // with sslmode=prefer, each has two entries
	for _, f := range all {
		host := hostPort(f.Host, f.Port)
		hosts[host] = true
		if failover.LeftWithin(host, avoidFor) {
			silent = append(silent, f)
		} else {
			answering = append(answering, f)
		}
	}
	if len(hosts) == 1 {
		return
	}
	setAttempts(cc, slices.Concat(answering, silent))

	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	share := failover.Share(ctx, len(hosts))
	if len(silent) == 0 && (cc.ConnectTimeout == 0 || share < cc.ConnectTimeout) {
		cc.ConnectTimeout = share
	}
	noteSilence(cc, all)
	if cc.ValidateConnect == nil {
		cc.ValidateConnect = preferPrimary()
	}
}

func hostPort(host string, port uint16) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

// noteSilence leaves each host whose time runs out. pgx dials with the context of the whole login.
func noteSilence(cc *pgconn.Config, hosts []*pgconn.FallbackConfig) {
	lookup, dial := cc.LookupFunc, cc.DialFunc
	cc.LookupFunc = func(ctx context.Context, name string) ([]string, error) {
		addresses, err := lookup(ctx, name)
		for _, f := range hosts {
			if f.Host != name {
				continue
			}
			for _, address := range addresses {
				failover.Resolved(hostPort(name, f.Port), hostPort(address, f.Port))
			}
		}
		return addresses, err
	}
	var mu sync.Mutex // requests to cancel a statement dial too
	stopPrevious := func() {}
	cc.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		stop := context.AfterFunc(ctx, func() {
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				failover.Leave(address)
			}
		})
		mu.Lock()
		stopPrevious()
		stopPrevious = func() {
			if deadline, ok := ctx.Deadline(); ok && time.Now().Before(deadline) { // the host has refused in time
				stop()
			}
		}
		mu.Unlock()
		return dial(ctx, network, address)
	}
}

// preferPrimary refuses each standby once. If no host is a primary, pgx returns to the last standby.
func preferPrimary() pgconn.ValidateConnectFunc {
	var refused sync.Map
	return func(_ context.Context, pg *pgconn.PgConn) error {
		if pg.ParameterStatus("in_hot_standby") != "on" {
			return nil
		}
		attempt := fmt.Sprintf("%s %T", pg.Conn().RemoteAddr(), pg.Conn()) // with and without TLS
		if _, again := refused.LoadOrStore(attempt, true); again {
			return nil
		}
		return standbyError{}
	}
}

// standbyError passes for a [pgconn.NotPreferredError], which has no constructor.
type standbyError struct{}

func (standbyError) Error() string { return "the server is a standby" }

func (standbyError) As(target any) bool {
	_, ok := target.(**pgconn.NotPreferredError)
	return ok
}
