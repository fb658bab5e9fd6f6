package plugins

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/auth/oauthclient"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/text/input"
)

// splitLogin separates the options that the command handles itself from those of a broker's package.
func splitLogin(names []string, options map[string]string) (login, others map[string]string) {
	login, others = map[string]string{}, maps.Clone(options)
	for name, value := range options {
		if slices.Contains(names, name) {
			login[name] = value
			delete(others, name)
		}
	}
	return login, others
}

// listLoginOptions completes the list of known options in the errors of a broker's package.
func listLoginOptions(err error, known, login []string) error {
	if err == nil {
		return nil
	}
	errs, all := config.SplitErrors(err), slices.Sorted(slices.Values(slices.Concat(known, login)))
	for i, err := range errs {
		if before, after, lists := strings.Cut(err.Error(), strings.Join(known, ", ")); lists {
			errs[i] = errors.New(before + strings.Join(all, ", ") + after)
		}
	}
	return errors.Join(errs...)
}

// newTokenSource reads the options of the OAuth client credentials grant.
func newTokenSource(login map[string]string) (*oauthclient.Source, error) {
	allowHTTP, err := input.Bool(cmp.Or(login["allow_http_login"], "false"))
	if err != nil {
		return nil, errors.New("allow_http_login: not true or false")
	}
	return oauthclient.New(oauthclient.Config{
		TokenURL: login["token_url"], CAFile: login["token_ca_file"], AllowHTTP: allowHTTP,
		ClientID: login["client_id"], Secret: login["client_secret"], SecretFile: login["client_secret_file"],
		Scopes: splitList(login["scope"]), Audience: login["audience"], Resources: splitList(login["resource"]),
	})
}
