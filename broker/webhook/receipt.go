package webhook

import (
	"fmt"
	"net/http"

	"github.com/postrider/postrider/internal/protocol/webhooksig"
	"github.com/postrider/postrider/relay"
)

// A signature proves to the receiver who sent a request. A receipt proves to the relay who
// answered it. Without one, a program that takes over the port of a receiver that has ended
// could accept its events, use up their attempts or pause their destination.

// checkReceipt returns an outage if the answer needs a receipt and has no valid one. signedWith
// are the secrets of the request.
func (c *Config) checkReceipt(signedWith [][]byte, r *http.Request, answer *http.Response) error {
	if !c.Receipt {
		return nil
	}
	id, timestamp := r.Header.Get(webhooksig.HeaderID), r.Header.Get(webhooksig.HeaderTimestamp)
	if webhooksig.VerifyReceipt(signedWith, id, timestamp, answer.StatusCode, answer.Header.Get(webhooksig.HeaderReceipt)) {
		return nil
	}
	return relay.Unavailable(relay.Hint(fmt.Errorf("answered %d %s without a valid receipt", answer.StatusCode, http.StatusText(answer.StatusCode)),
		"another program may be listening at this address, or the receiver has another secret or gives no receipts"))
}
