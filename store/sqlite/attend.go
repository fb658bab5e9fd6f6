package sqlite

import (
	"context"
	"errors"

	"github.com/postrider/postrider/relay"
)

// Attend implements [relay.Attender] on Linux, with a lock on the directory of the database
// file. Elsewhere it returns [errors.ErrUnsupported].
func (s *Store) Attend(_ context.Context, f relay.Fence, others []relay.Member) ([]string, error) {
	absent, err := s.attendance.Attend(f, others, func(watched []relay.Fence) (bool, []string, error) {
		if s.cfg.DB != nil && s.borrowedFile.Load() == nil {
			return false, nil, errors.New("store not open")
		}
		absent, err := s.locks.attend(s.file(), &s.attendance, f, watched)
		return err == nil, absent, err
	})
	return absent, s.explain("attend outbox", err)
}
