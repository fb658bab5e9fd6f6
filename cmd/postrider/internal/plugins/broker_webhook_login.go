package plugins

import (
	"errors"
	"fmt"

	"github.com/postrider/postrider/broker/webhook"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/text/input"
)

// webhookLoginOptions are the options that the command handles itself, so that the root module
// needs no OAuth library.
var webhookLoginOptions = []string{
	// The OAuth token endpoint, instead of token_file. It must use HTTPS except on loopback,
	// and redirects are not followed. Percent-encode it in a URL's query.
	"token_url",
	// The CA certificates of the token endpoint, to which the broker's tls section does not
	// apply. Default: the system's.
	"token_ca_file",
	// The OAuth client id.
	"client_id",
	// The OAuth client secret.
	"client_secret",
	// Holds the client secret instead. It is read again for each token request.
	"client_secret_file",
	// The OAuth scopes to request, as a list or separated by spaces or commas.
	"scope",
	// The audience of the token request, which some providers require.
	"audience",
	// The resources of the token request (RFC 8707), as a list or separated by spaces or commas.
	"resource",
	// Allows a token_url or secret_url with plain HTTP, which exposes secrets to the network. Default false.
	"allow_http_login",
}

// useWebhookLogin takes the bearer token from a token endpoint, if the options name one.
func useWebhookLogin(cfg *webhook.Config, login map[string]string) error {
	if text, given := login["allow_http_login"]; given && cfg.SecretURL != "" {
		var err error
		if cfg.AllowHTTPSecretURL, err = input.Bool(text); err != nil {
			return errors.New("webhook broker: allow_http_login: not true or false")
		}
		if len(login) == 1 {
			return nil
		}
	}
	if len(login) == 0 {
		return nil
	}
	source, err := newTokenSource(login)
	if err == nil {
		cfg.Token, cfg.TokenRefused = source.Token, source.Refused
		return nil
	}
	errs := config.SplitErrors(err)
	for i, err := range errs {
		errs[i] = fmt.Errorf("webhook broker: %w", err)
	}
	return errors.Join(errs...)
}
