package buffer

import (
	"slices"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/storeapi"
)

// mostNextTypes bounds the further requests of one probe.
const mostNextTypes = 16

// NextTypes returns copies of the rows for [brokerapi.Call].NextTypes of a probe that has just been taken.
// It stops at a row that may not be sent now, or that a later one must not overtake.
func (b *Buffer) NextTypes(probe *Item) (rows []storeapi.Row) {
	topic := probe.Queue.Topic
	if !topic.Route.VariesByType() || topic.Route.Resolve != "" {
		return nil
	}
	pattern, types := topic.Pattern(&probe.Row, brokerapi.TypeParts), []string{probe.Type()}
	for _, it := range probe.Queue.Waiting() {
		waits := b.screen.Stops(it) || it.HasFailed() || b.router.Pauses().Destination(it.Dest)
		if waits || len(rows) == mostNextTypes || topic.Pattern(&it.Row, brokerapi.TypeParts) != pattern {
			break
		}
		if !slices.Contains(types, it.Type()) {
			rows, types = append(rows, it.Row), append(types, it.Type())
		}
	}
	return rows
}
