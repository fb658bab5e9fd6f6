package postrider

import (
	"cmp"
	"database/sql"
	"sync"

	"github.com/postrider/postrider/internal/contract/servicedb"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/relay"
)

// offerTables lets admin.Handler find the service's tables. The page borrows the pool only if it is mounted.
func (s *Service[T]) offerTables(rc relay.Config) {
	if len(rc.Databases) == 0 || rc.Databases[0].Name != s.cfg.Name { // Config.Relay has replaced the database
		return
	}
	servicedb.Attach(s.relay, &servicedb.Tables[relay.Database]{
		Database: rc.Databases[0], DB: sync.OnceValue(s.lendDB), Dialect: s.db.Dialect(), Names: s.cfg.Names, Lease: cmp.Or(rc.Lease, silence.DefaultLease),
	})
}

func (s *Service[T]) lendDB() *sql.DB {
	lender, ok := s.db.(servicedb.Lender)
	if !ok {
		return nil
	}
	db, release := lender.LendDB()
	s.releasePage.Store(&release)
	return db
}
