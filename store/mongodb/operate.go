package mongodb

import (
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/mongoops"
)

// OperatorBackend returns the database as Postrider's commands and page act on it. What it
// returns is not stable.
func (s *Store) OperatorBackend() operate.Backend { return mongoops.New(s.db.use) }
