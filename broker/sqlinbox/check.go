package sqlinbox

import (
	"fmt"

	"github.com/postrider/postrider/relay"
)

type findings []relay.Finding

// add notes a problem if it is there.
func (f *findings) add(is bool, hint, format string, args ...any) {
	if is {
		*f = append(*f, relay.Finding{Problem: fmt.Sprintf(format, args...), Hint: hint})
	}
}
