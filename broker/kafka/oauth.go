package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/postrider/postrider/internal/input"
)

const oauthBearer = "OAUTHBEARER"

// The syntax of SASL extensions, from RFC 7628, section 3.1.
var (
	extensionName  = regexp.MustCompile(`^[A-Za-z]+$`)
	extensionValue = regexp.MustCompile(`^[\x20-\x7e\t\r\n]+$`)
)

// oauth returns the token and the extensions for one login.
func (c *Config) oauth(ctx context.Context) (oauth.Auth, error) {
	token, err := c.token(ctx)
	if err == nil && token == "" {
		err = errors.New("the token for OAUTHBEARER is empty")
	}
	if err != nil {
		return oauth.Auth{}, &noCredentials{err}
	}
	return oauth.Auth{Token: token, Extensions: c.Extensions}, nil
}

func (c *Config) token(ctx context.Context) (string, error) {
	if c.Token == nil {
		return input.ReadSecret(c.TokenFile)
	}
	ctx, cancel := context.WithTimeout(ctx, c.ConnectTimeout) // the client's context has no deadline
	defer cancel()
	return c.Token(ctx)
}

// setExtensions reads the option sasl_extensions. Commas separate the extensions.
func (c *Config) setExtensions(text string) error {
	c.Extensions = map[string]string{}
	if strings.TrimSpace(text) == "" {
		return nil
	}
	for extension := range strings.SplitSeq(text, ",") {
		name, value, ok := strings.Cut(strings.TrimSpace(extension), "=")
		if !ok {
			return errors.New("not of the form name=value,name=value")
		}
		if _, twice := c.Extensions[name]; twice {
			return fmt.Errorf("%q is given twice", name)
		}
		c.Extensions[name] = value
	}
	return nil
}

func (c *Config) validateOAuth() []error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	bearer := strings.EqualFold(c.SASL, oauthBearer)
	switch {
	case c.TokenFile != "" && c.Token != nil:
		bad("token_file and Token: set only one of them")
	case bearer && c.TokenFile == "" && c.Token == nil:
		bad("token_file: missing; sasl OAUTHBEARER needs a token")
	case !bearer && c.TokenFile != "":
		bad("token_file: needs sasl OAUTHBEARER")
	case !bearer && c.Token != nil:
		bad("the function Token needs sasl OAUTHBEARER")
	}
	if !bearer && len(c.Extensions) > 0 {
		bad("sasl_extensions: need sasl OAUTHBEARER")
	}
	for _, name := range slices.Sorted(maps.Keys(c.Extensions)) {
		switch {
		case !extensionName.MatchString(name) || name == "auth":
			bad(`sasl_extensions: name %q: must consist of letters, and must not be "auth"`, name)
		case !extensionValue.MatchString(c.Extensions[name]):
			bad("sasl_extensions: the value of %s is empty or is not printable ASCII", name)
		}
	}
	return errs
}
