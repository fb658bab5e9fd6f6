package inspect

import (
	"fmt"
	"time"
)

// UnknownHint says why an event may be in no table.
const UnknownHint = "its transaction has not committed or was rolled back, it was delivered longer ago than the retention, or it is in another database"

// DestinationDown is the reason that only a running relay knows.
func DestinationDown(broker, name string, since time.Duration) Reason {
	return Reason{Code: "destination_down", Text: fmt.Sprintf("destination %q of broker %q has been down for %s", name, broker, since.Round(time.Second))}
}
