package retention

import (
	"cmp"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
)

// Failure returns the first error of a clean-up's steps that is more than a delay, or else the first
// delay, which the relay takes for no failure. wrap is how the store categorizes an error.
func Failure(wrap func(what string, err error) error, errs ...error) error {
	for _, err := range errs {
		if err != nil && !sqlcode.IsDelay(errclass.TroubleOf(wrap("keep", err))) {
			return err
		}
	}
	return cmp.Or(errs...)
}
