// Package retention validates the history settings that all SQL stores have, and sizes their clean-ups.
package retention

import (
	"fmt"
	"time"
)

// none is the value of each store's NoRetention.
const none time.Duration = -1

// Validate returns an error for each invalid value of Config.Retention and Config.History.
func Validate(retention time.Duration, history string) (errs []error) {
	if retention != none && retention < time.Second {
		errs = append(errs, fmt.Errorf("retention: %v is below 1s and not NoRetention", retention))
	}
	if history != "full" && history != "head" {
		errs = append(errs, fmt.Errorf("history: %q is neither full nor head", history))
	}
	return errs
}
