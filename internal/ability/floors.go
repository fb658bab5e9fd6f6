package ability

import "context"

// FloorAdviser is implemented by a store that can tell what its reads pass from how busy the machine is.
type FloorAdviser interface {
	// NeedsFloors reports false if a fetch without floors passes too little for floors to pay. It
	// reports true if it cannot tell.
	NeedsFloors(ctx context.Context) (bool, error)
}
