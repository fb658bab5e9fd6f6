package mysqlserver

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/switchover"
)

// # Staying on one node
//
// A balancer may give each connection to another node of a Galera cluster or a replication group. A
// node applies the commits of the others a little later, so a relay would read rows again that it
// has just settled. All connections of a process to one address therefore go to one node, its home:
// a connection that has reached another node is made again. If the home cannot be reached or cannot
// serve, the first node that can becomes the home.

const (
	// maxDials is enough for a balancer that chooses among three nodes at random.
	maxDials = 32
	// firstDials ends the search at an address that has shown only one node at a time.
	firstDials = 8
	// singleFor is how long an address is not asked again after it has led to a single server.
	singleFor = time.Hour
)

const (
	queryGalera = `SHOW GLOBAL STATUS WHERE Variable_name IN ('wsrep_cluster_state_uuid', 'wsrep_gcomm_uuid', 'wsrep_ready')`
	queryGroup  = `SHOW GLOBAL VARIABLES WHERE Variable_name IN ('group_replication_group_name', 'server_uuid', 'read_only')`
)

// node is a member of a cluster. Its zero value stands for a single server.
type node struct {
	cluster, id string
	serves      bool
}

func (p probe) node(ctx context.Context) (node, error) {
	v := map[string]string{}
	for _, query := range []string{queryGalera, queryGroup} {
		if err := p.variables(ctx, query, v); err != nil {
			return node{}, err
		}
	}
	writable := v["read_only"] == "OFF"
	switch {
	case v["wsrep_gcomm_uuid"] != "":
		return node{v["wsrep_cluster_state_uuid"], v["wsrep_gcomm_uuid"], writable && v["wsrep_ready"] == "ON"}, nil
	case v["group_replication_group_name"] != "":
		return node{v["group_replication_group_name"], v["server_uuid"], writable}, nil
	}
	return node{}, nil
}

func (p probe) variables(ctx context.Context, query string, into map[string]string) error {
	rows, err := p.conn.QueryContext(ctx, query, nil)
	if err != nil {
		return err
	}
	row := make([]driver.Value, 2)
	for err = rows.Next(row); err == nil; err = rows.Next(row) {
		name, _ := row[0].([]byte)
		value, _ := row[1].([]byte)
		into[strings.ToLower(string(name))] = string(value)
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return errors.Join(err, rows.Close())
}

// Lineage implements [switchover.LineageProbe].
func (p probe) Lineage(ctx context.Context) (switchover.Lineage, error) {
	n, err := p.node(ctx)
	return switchover.Lineage{Cluster: n.cluster, Synchronous: true}, err
}

// homes has a *home for each address.
var homes sync.Map

type home struct {
	mu       sync.Mutex
	id       string    // of the node
	balanced bool      // one search has met several nodes
	single   time.Time // when the address last led to a single server
}

// visit is a connection with the node that it has reached.
type visit struct {
	driver.Conn
	node
}

// connectHome connects to the home of an address. The search for it may take patience.
func connectHome(ctx context.Context, address string, c driver.Connector, patience time.Duration) (driver.Conn, error) {
	stored, _ := homes.LoadOrStore(address, new(home))
	h := stored.(*home)
	if h.isSingle() {
		return c.Connect(ctx)
	}
	return h.search(ctx, patience, func(ctx context.Context) (visit, error) {
		conn, err := c.Connect(ctx)
		if err != nil {
			return visit{}, err
		}
		n, err := probe{conn.(session)}.node(ctx)
		if err != nil && (Kind(err) == sqlcode.None || Kind(err).Unavailable()) { // a proxy may just refuse the question
			_ = conn.Close()
			return visit{}, err
		}
		return visit{conn, n}, nil
	})
}

func (h *home) search(ctx context.Context, patience time.Duration, dial func(context.Context) (visit, error)) (driver.Conn, error) {
	sought := h.current()
	best, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	searching, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for dials := 1; !h.accepts(best.node) && dials < h.dialLimit() && searching.Err() == nil; dials++ {
		other, err := dial(searching)
		if switchover.Crowded(err) {
			break
		}
		if err != nil {
			continue
		}
		if other.id != best.id {
			h.noteBalancer()
		}
		if h.accepts(other.node) || !best.serves {
			best, other = other, best
		}
		// It stays open meanwhile, for a balancer that prefers the node with the fewest connections.
		defer other.Close() //nolint:errcheck // it was never used
	}
	if err := ctx.Err(); err != nil {
		_ = best.Close()
		return nil, err
	}
	if !h.move(sought, best.node) {
		_ = best.Close()
		return nil, fmt.Errorf("the balancer does not lead to the node of the other connections: %w", driver.ErrBadConn)
	}
	return best.Conn, nil
}

// accepts reports whether a search ends at n. The first node that serves becomes the home.
func (h *home) accepts(n node) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.id == "" && n.serves {
		h.id = n.id
	}
	return n.id == "" || n.serves && n.id == h.id
}

func (h *home) current() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.id
}

// move records where a search for the node sought has ended. It fails if another search has chosen
// a different home meanwhile.
func (h *home) move(sought string, n node) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n.id == "" && h.id == "" {
		h.single = time.Now()
	}
	if n.serves && h.id == sought {
		h.id = n.id
	}
	return !n.serves || h.id == n.id
}

func (h *home) isSingle() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Since(h.single) < singleFor
}

func (h *home) noteBalancer() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.balanced = true
}

func (h *home) dialLimit() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.balanced {
		return maxDials
	}
	return firstDials
}
