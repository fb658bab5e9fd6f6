// Package release says whether this release may serve an outbox.
//
// A feature that earlier relays would get wrong records the lowest release that understands it,
// for as long as an outbox uses it: in SQL as a row of the table <prefix>_release, and on MongoDB in
// the format's field lowest_release. Each store reads that when it is opened.
package release

import (
	"fmt"

	"github.com/postrider/postrider/internal/errclass"
)

// Number is the place of this release in scripts/releases.txt, counted from 1.
const Number = 9

// Check returns a [errclass.Misconfigured] error if an outbox needs a later release than this one.
func Check(lowest int) error {
	if lowest <= Number {
		return nil
	}
	return errclass.Misconfigured(errclass.Hint(
		fmt.Errorf("the outbox uses a feature that needs release number %d, and this is number %d", lowest, Number),
		"use a newer release of postrider"))
}
