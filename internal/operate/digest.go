package operate

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
)

// Digest is the same for two plans that do the same to the same events, so that one
// process can confirm what another previewed. A prune has no set, and only its count is
// compared.
func (p *Plan) Digest() string {
	sum := sha256.New()
	fmt.Fprintln(sum, p.Action, p.Total)
	for _, m := range p.set {
		fmt.Fprintln(sum, m.ref.encode())
	}
	return hex.EncodeToString(sum.Sum(nil))
}
