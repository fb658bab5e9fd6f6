// Package protocol says which relays may serve an outbox together.
//
// A relay states one number in its lease, and does not join while a relay with another number lives.
// So it need not understand what other releases say or store. The first relay of a higher number that
// joins converts what the others have stored, and records its number: in SQL as a row of the table
// <prefix>_release, and on MongoDB in the format's field lowest_release. That bars the lower numbers.
package protocol

import (
	"fmt"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// Number is the protocol of this release. It continues the count of the nine releases that state
// none in their leases, because the last four of them obey the recorded number.
const Number = 11

// Converted is the first protocol whose stored data this release reads as it is.
const Converted = 10

// Check returns a [errclass.Misconfigured] error if the number that an outbox has recorded bars this release.
func Check(recorded int) error {
	if recorded <= Number {
		return nil
	}
	return errclass.Misconfigured(errclass.Hint(
		fmt.Errorf("relays of protocol %d have converted the outbox, and this one has protocol %d", recorded, Number),
		"use a newer release of postrider"))
}
