package storeapi

import (
	"context"
)

// NeedsFloors reports false if a fetch without floors passes too little for floors to pay. It reports
// true if it cannot tell.
//
// A store that can tell what its reads pass from how busy the machine is embeds one. Under an
// unexported alias, that adds no name to the store's API.
type NeedsFloors func(ctx context.Context) (bool, error)

func (n NeedsFloors) floorAdvice() NeedsFloors { return n }

// NeedsFloorsOf returns what a store embeds, or nil.
func NeedsFloorsOf(store any) NeedsFloors {
	if s, ok := store.(interface{ floorAdvice() NeedsFloors }); ok {
		return s.floorAdvice()
	}
	return nil
}
