package webhook

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/postrider/postrider/internal/protocol/webhooksig"
	"github.com/postrider/postrider/relay"
)

// Check implements [relay.Checker]. It asks the receiver's server for the headers of
// the URL, which changes nothing there. Whether it would take an event only an event
// can show, so any answer but a refusal of the credentials or a redirect is fine.
func (b *Broker) Check(ctx context.Context) ([]relay.Finding, error) {
	if b.closed.Raised() {
		return nil, relay.Unavailable(errClosed)
	}
	ctx, cancel := b.closed.Bind(ctx, nil)
	defer cancel()
	a, err := b.read()
	if err != nil {
		return nil, err
	}
	c := &call{Broker: b, access: a}
	u, err := url.Parse(strings.ReplaceAll(a.base.text, place, ""))
	if err != nil {
		return nil, relay.Unavailable(errURL)
	}
	t := &target{url: u, name: u.String(), user: a.base.user, own: true}
	if err := c.authorize(ctx, t); err != nil {
		return nil, err
	}
	ctx, x := newExchange(ctx)
	r, _, err := c.request(ctx, t, &relay.Event{}, nil)
	if err != nil {
		return nil, err
	}
	r.Method, r.Body = http.MethodHead, nil
	for _, name := range []string{webhooksig.HeaderID, webhooksig.HeaderTimestamp} {
		r.Header.Del(name)
	}
	answer, sent, err := x.roundTrip(a.client, r)
	b.network.checked(u.Host, sent || err == nil)
	if err != nil {
		return nil, fmt.Errorf("ask the webhook's server: %w", c.failure(ctx, t, err))
	}
	_ = answer.Body.Close()
	found := a.findings(answer, r.Header.Get("Authorization") != "")
	if _, err := a.secretsOf(t); err != nil && !a.cfg.EventURLs { // else it may be that no event goes there
		found = append(found, relay.Finding{Problem: err.Error(), Hint: relay.HintOf(err)})
	}
	if b.lookup == nil {
		return found, nil
	}
	ofLookup, err := b.lookup.check(ctx)
	return append(found, ofLookup...), err
}

// findings judges the answer to a check. login says that the request had credentials.
func (a *access) findings(answer *http.Response, login bool) []relay.Finding {
	status, signs := answer.StatusCode, len(a.secrets) > 0 || a.cfg.SecretDir+a.cfg.SecretURL != ""
	var found []relay.Finding
	add := func(problem, hint string) { found = append(found, relay.Finding{Problem: problem, Hint: hint}) }
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusProxyAuthRequired:
		if signs && !login && status != http.StatusProxyAuthRequired && answer.Header.Get("WWW-Authenticate") == "" {
			break // a receiver that verifies signatures rightly refuses the unsigned check
		}
		add(fmt.Sprintf("the server answers %d %s", status, http.StatusText(status)), "check user and password, the token in token_file, or the OAuth scope and audience")
	case http.StatusGone:
		add("the server answers 410 Gone: it wants no events any more", "write the receiver's present URL")
	}
	if isRedirect(status) && !a.cfg.EventURLs { // else it may be that no event goes there
		add(fmt.Sprintf("the server redirects with %d %s, and redirects are never followed", status, http.StatusText(status)),
			"write the receiver's present URL; check its scheme and its final slash")
	}
	if strings.HasPrefix(a.base.text, "http:") && len(a.cfg.AllowPrivate) == 0 {
		add("events and credentials travel unencrypted", "use https")
	}
	if !signs {
		add("requests are not signed: the receiver cannot tell whether they are from here", "set secret_file, and let the receiver verify as Standard Webhooks says")
	}
	return found
}
