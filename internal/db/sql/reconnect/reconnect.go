// Package reconnect decides when a pool replaces its connections because the server has
// refused a statement.
//
// A session outlives its login. After a rotation, the server keeps the sessions of the old role
// open and refuses their statements. MySQL also applies some grants only to new sessions. A new
// connection reads the URL again, and so gets the current login and privileges.
package reconnect

import (
	"database/sql"
	"strings"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/sqlcode"
)

// MayHelp reports whether err is an error of PostgreSQL, MySQL or MariaDB about a privilege,
// a type or a missing object.
func MayHelp(err error) bool {
	return strings.HasPrefix(sqlcode.State(err), "42") || sqlcode.Of(err).In(sqlcode.NoDatabase, sqlcode.NoSchema)
}

// CloseIdle closes the unused connections of a pool that may keep all its connections idle.
func CloseIdle(db *sql.DB) {
	db.SetMaxIdleConns(0)
	db.SetMaxIdleConns(db.Stats().MaxOpenConnections)
}

const (
	firstPause   = 250 * time.Millisecond
	longestPause = 10 * time.Second
)

// Pacer limits how often one pool reconnects. Without it, a refusal that persists, such as
// that of a history which may not be written, would cost a login for each statement. The zero
// value is ready, and it is safe for concurrent use.
type Pacer struct {
	mu    sync.Mutex
	last  time.Time
	pause time.Duration
}

// Due reports whether the pool should replace its connections now, after a call that returned err.
func (p *Pacer) Due(err error) bool {
	if !MayHelp(err) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch since := time.Since(p.last); {
	case since < p.pause:
		return false
	case since > 2*longestPause:
		p.pause = firstPause
	default:
		p.pause = min(2*p.pause, longestPause)
	}
	p.last = time.Now()
	return true
}
