package oauthclient

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/postrider/postrider/internal/protocol/retryafter"
	"github.com/postrider/postrider/relay"
)

// request asks the endpoint for a token. Some providers take the secret only by HTTP Basic, and
// some only in the body. So a refusal that may be due to that is followed by the other way.
func (s *Source) request(ctx context.Context) (*oauth2.Token, error) {
	secret, err := s.cfg.secret()
	if err != nil {
		return nil, err
	}
	client, err := s.cfg.client()
	if err != nil {
		return nil, err
	}
	grant := clientcredentials.Config{
		ClientID: s.cfg.ClientID, ClientSecret: secret, TokenURL: s.cfg.TokenURL, Scopes: s.cfg.Scopes,
		EndpointParams: url.Values{"resource": s.cfg.Resources},
	}
	if s.cfg.Audience != "" {
		grant.EndpointParams.Set("audience", s.cfg.Audience)
	}
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, oauth2.HTTPClient, client), requestTimeout)
	defer cancel()
	var cause error
	for _, inBody := range []bool{s.secretInBody, !s.secretInBody} {
		grant.AuthStyle = oauth2.AuthStyleInHeader
		if inBody {
			grant.AuthStyle = oauth2.AuthStyleInParams
		}
		token, err := grant.Token(ctx)
		if err == nil {
			s.secretInBody = inBody
			return token, nil
		}
		if cause == nil || clarityOf(err) > clarityOf(cause) {
			cause = err
		}
		if clarityOf(cause) == conclusive {
			break
		}
	}
	return nil, explain(cause)
}

// clarity ranks errors by how much they say about the cause.
type clarity int

const (
	vague      clarity = iota
	ofLogin            // the secret is wrong, or was sent in the wrong way
	specific           // the provider has probably recognized the client
	conclusive         // the other way of sending the secret cannot help
)

func clarityOf(err error) clarity {
	if _, unreachable := errors.AsType[*url.Error](err); unreachable {
		return conclusive
	}
	refusal, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok {
		return vague
	}
	switch status, code := refusal.Response.StatusCode, refusal.ErrorCode; {
	case status == http.StatusTooManyRequests, status >= http.StatusBadGateway, refusal.Response.Header.Get("Retry-After") != "",
		code == "invalid_scope", code == "invalid_target":
		return conclusive
	case code == "", code == "invalid_request":
		return vague
	case code == "invalid_client":
		return ofLogin
	}
	return specific
}

// deferral is a refusal with the header Retry-After.
type deferral struct {
	error
	wait time.Duration
}

func waitOf(err error) time.Duration {
	d, _ := errors.AsType[deferral](err)
	return d.wait
}

// errorCodes are those of RFC 6749, and invalid_target of RFC 8707.
var errorCodes = []string{
	"invalid_request", "invalid_client", "invalid_grant", "unauthorized_client", "unsupported_grant_type",
	"invalid_scope", "invalid_target", "access_denied", "server_error", "temporarily_unavailable",
}

// explain replaces the library's error, which quotes the response. A response may repeat
// the secret or hold a token, so only its status and a standard error code are passed on.
func explain(err error) error {
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		text := fmt.Sprintf("the token endpoint answered with status %d", refusal.Response.StatusCode)
		if slices.Contains(errorCodes, refusal.ErrorCode) {
			text += " (" + refusal.ErrorCode + ")"
		}
		if wait := retryafter.Parse(refusal.Response.Header, time.Now(), longestUse); wait > 0 {
			return relay.Hint(deferral{errors.New(text), wait}, "the next request waits as the provider's Retry-After says; check the client's quota there")
		}
		return relay.Hint(errors.New(text), "check token_url, client_id, the client secret, scope, audience and resource")
	}
	if failure, ok := errors.AsType[*url.Error](err); ok {
		cause, _, _ := strings.Cut(failure.Err.Error(), ` "`) // net/http quotes a malformed response
		return relay.Hint(errors.New("the token endpoint cannot be reached: "+cause), "check token_url and token_ca_file")
	}
	return relay.Hint(errors.New("the token endpoint's response has no readable access token"), "check that token_url is the provider's token endpoint")
}
