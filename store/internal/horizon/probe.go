package horizon

import "github.com/postrider/postrider/internal/contract/storeapi"

// Absent returns a [storeapi.Fetched].Probed in which none of the ids has a row. A store then
// enters the rows that it finds.
func Absent(ids []storeapi.RowID) map[storeapi.RowID]storeapi.Ref {
	if len(ids) == 0 {
		return nil
	}
	probed := make(map[storeapi.RowID]storeapi.Ref, len(ids))
	for _, id := range ids {
		probed[id] = storeapi.Ref{}
	}
	return probed
}
