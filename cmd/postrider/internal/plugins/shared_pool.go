package plugins

import (
	"database/sql"
	"sync"
)

// SharedPool serves all outboxes of one SQL server's database. The zero value is ready for use.
type SharedPool struct {
	opening sync.Once
	db      *sql.DB
	err     error
}

// sharedIdleConns is what "status" uses at once.
const sharedIdleConns = 8

func (p *SharedPool) get(open func() (*sql.DB, error)) (*sql.DB, error) {
	p.opening.Do(func() {
		if p.db, p.err = open(); p.err == nil {
			p.db.SetMaxIdleConns(sharedIdleConns)
		}
	})
	return p.db, p.err
}

// Close may be called again. Nothing may use the pool meanwhile.
func (p *SharedPool) Close() {
	if p.db != nil {
		_ = p.db.Close() // it was only read
	}
}
