package webhook

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/postrider/postrider/relay"
)

// authorize gives a request to the broker's own URL its bearer token. It runs before the request
// takes a slot and before its timeout starts, so that a slow token is not held against the
// receiver or the event. After one failure, the rest of the call does not ask again.
func (c *call) authorize(ctx context.Context, t *target) error {
	source := c.Broker.cfg.Token
	switch failure := c.tokenFailure.Load(); {
	case !t.own || t.user != nil:
		return nil
	case source == nil:
		t.token = c.token
		return nil
	case failure != nil:
		return *failure
	}
	if c.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	token, err := source(ctx)
	if err == nil && !isToken(token) {
		err = errors.New("the OAuth token is empty, or has characters that a header cannot carry")
	}
	if err != nil {
		err = relay.Unavailable(err)
		c.tokenFailure.Store(&err)
		return err
	}
	t.token = token
	return nil
}

// reportRefusal tells the source of a token that the receiver did not accept it.
func (c *call) reportRefusal(t *target, status int) {
	denied := status == http.StatusUnauthorized || status == http.StatusForbidden
	if refused := c.Broker.cfg.TokenRefused; denied && t.token != "" && refused != nil {
		refused(t.token)
	}
}

func isToken(text string) bool {
	return text != "" && !strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r >= 0x7f })
}
