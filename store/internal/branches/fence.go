package branches

import (
	"context"
	"errors"
	"strings"

	"github.com/postrider/postrider/internal/storeapi"
)

// RestoreFence writes the version fence that a topic's record lacks. A split of no rows does that
// under the record's lock, so it leaves no fence behind a record that is removed meanwhile.
func RestoreFence(ctx context.Context, s storeapi.Splitter, topic, record string) error {
	if record == "" {
		return nil
	}
	_, err := s.Split(ctx, storeapi.Split{Topic: topic, Branches: strings.Split(record, ",")})
	if errors.Is(err, storeapi.ErrOtherBranches) {
		return nil
	}
	return err
}
