package mongodb

import (
	"context"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/mongoops"
	"github.com/postrider/postrider/store/internal/archive"
)

// Archive implements storeapi.Archiver.
func (s *Store) Archive() storeapi.Archive {
	return archive.Archive{
		Use:   func(_ context.Context, f func(operate.Backend) error) error { return f(s.OperatorBackend()) },
		Lacks: mongoops.Lacks, Retention: s.db.cfg.Retention,
	}
}
