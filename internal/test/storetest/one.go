package storetest

import (
	"context"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/onetopic"
)

// one calls a splitter for a single topic, whose record has no conditions.
type one struct{ all storeapi.Splitter }

func (o one) Split(ctx context.Context, s storeapi.Split) (refused []error, _ error) {
	return onetopic.Split(ctx, o.all, s)
}

func (o one) SetBranches(ctx context.Context, topic string, names []string) (waiting []string, _ error) {
	return onetopic.SetBranches(ctx, o.all, topic, names)
}

// splitter skips the test unless the store is one.
func (d *desk) splitter(t testing.TB) storeapi.Splitter {
	t.Helper()
	s, ok := d.Store.(storeapi.Splitter)
	if !ok {
		t.Skip("this store is no Splitter")
	}
	return s
}
