// Package onetopic lets a test call a [storeapi.Splitter] for a single topic, whose record has no conditions.
package onetopic

import (
	"context"
	"strings"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// Split makes one split, and returns the errors of the rows that stay.
func Split(ctx context.Context, store storeapi.Splitter, s storeapi.Split) (refused []error, _ error) {
	result := store.Split(ctx, []storeapi.Split{s})[0]
	return result.Refused, result.Err
}

// SetBranches writes one record, and returns the branches whose waiting copies prevent that.
func SetBranches(ctx context.Context, store storeapi.Splitter, topic string, names []string) (waiting []string, _ error) {
	results, err := store.SetBranches(ctx, map[string]storeapi.Record{topic: Listing(names)})
	return results[topic].Waiting, err
}

// Listing returns the record with these entries.
func Listing(names []string) storeapi.Record { return storeapi.Record{List: strings.Join(names, ",")} }

// Record returns the control with which a read lists those branches.
func Record(topic string, names []string) storeapi.Control { return Listing(names).Control(topic) }
