// Package servicedb lets a postrider.Service tell the web page, through its relay, how to reach its
// tables. The service does not import package admin, whose dependencies most applications do not need.
package servicedb

import (
	"database/sql"
	"time"

	"github.com/postrider/postrider/outbox"
)

// Tables has the fields of admin.Outbox. D is always relay.Database.
type Tables[D any] struct {
	Database D
	// DB returns nil for a database without SQL.
	DB      func() *sql.DB
	Dialect outbox.Dialect
	Names   outbox.Names
	Lease   time.Duration
}

// Holder gives such a value to the type that embeds it, and adds nothing to that type's public API.
type Holder[D any] struct{ held *Tables[D] }

func (h *Holder[D]) serviceTables() **Tables[D] { return &h.held }

type holder[D any] interface{ serviceTables() **Tables[D] }

// Attach must precede all other use of the relay.
func Attach[D any](relay holder[D], t *Tables[D]) { *relay.serviceTables() = t }

// Of returns nil unless the relay belongs to a service.
func Of[D any](relay any) *Tables[D] {
	if h, ok := relay.(holder[D]); ok {
		return *h.serviceTables()
	}
	return nil
}

// Lender is implemented by a postrider.Database that has SQL.
type Lender interface {
	// LendDB returns the application's pool. Releasing it leaves that pool open.
	LendDB() (db *sql.DB, release func() error)
}
