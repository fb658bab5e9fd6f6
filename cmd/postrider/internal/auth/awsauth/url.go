package awsauth

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/text/input"
)

// Settings returns the names of the query parameters that configure IAM logins.
func Settings() []string { return []string{"aws_iam", "aws_region", "aws_profile"} }

// engine is how the URLs of one kind of database ask for TLS.
type engine struct {
	port string
	// tlsMode is the parameter, and tlsModes are its values that never connect without TLS.
	// The first value is the default.
	tlsMode  string
	tlsModes []string
	// foldCase is set if the driver ignores the case of the TLS mode.
	foldCase bool
	// extra are the parameters that the driver needs to send a token.
	extra []string
	// refused are the parameters that would change the server, the login or the TLS mode
	// after the token was made.
	refused []string
}

var postgres = engine{
	port: "5432", tlsMode: "sslmode", tlsModes: []string{"verify-full", "verify-ca", "require"},
	refused: []string{"host", "hostaddr", "port", "user", "password", "ssl"},
}

var engines = map[string]engine{
	"postgres": postgres, "postgresql": postgres,
	"mysql": {
		port: "3306", tlsMode: "ssl-mode", tlsModes: []string{"VERIFY_IDENTITY", "VERIFY_CA", "REQUIRED"}, foldCase: true,
		extra: []string{"enable-cleartext-plugin=true"}, refused: []string{"socket", "enable-cleartext-plugin"},
	},
}

// URL is a database URL, which may ask for an IAM login.
type URL struct {
	// Unsigned is the URL for the driver, without the settings and without a token. For an
	// IAM login it has a port and requires TLS.
	Unsigned string

	login *url.URL // nil without an IAM login
	scope Scope
}

// IAM reports whether the URL asks for an IAM login.
func (u URL) IAM() bool { return u.login != nil }

// ParseURL takes the settings out of a database URL. A URL without any comes back
// unchanged, even if it is malformed. Errors never quote the URL.
func ParseURL(text string) (URL, error) {
	base, query, _ := strings.Cut(text, "?")
	settings, others, err := splitQuery(query)
	if err != nil || len(settings) == 0 {
		return URL{Unsigned: text}, err
	}
	if !settings.Has("aws_iam") {
		return URL{}, errors.New("aws_region and aws_profile have an effect only with aws_iam")
	}
	enabled, err := input.Bool(settings.Get("aws_iam"))
	if err != nil {
		return URL{}, errors.New("aws_iam: not true or false")
	}
	if !enabled {
		if len(others) > 0 {
			base += "?" + strings.Join(others, "&")
		}
		return URL{Unsigned: base}, nil
	}
	login, err := parseLogin(base, others)
	if err != nil {
		return URL{}, fmt.Errorf("aws_iam: %w", err)
	}
	scope := Scope{Profile: settings.Get("aws_profile"), Region: settings.Get("aws_region")}
	if scope.Region == "" {
		scope.Region = RegionOf(login.Hostname())
	} else if !regionName.MatchString(scope.Region) {
		return URL{}, errors.New("aws_region: not the name of a region, such as eu-west-1")
	}
	return URL{Unsigned: login.String(), login: login, scope: scope}, nil
}

// splitQuery separates the settings from the driver's parameters. These keep their
// encoding, because the drivers do not all decode a query alike.
func splitQuery(query string) (settings url.Values, others []string, err error) {
	settings = url.Values{}
	for pair := range strings.SplitSeq(query, "&") {
		name, value, _ := strings.Cut(pair, "=")
		switch {
		case slices.Contains(Settings(), name):
			if value, err = url.QueryUnescape(value); err != nil {
				return nil, nil, fmt.Errorf("%s: wrong percent-encoding", name)
			}
			settings.Set(name, value)
		case pair != "":
			others = append(others, pair)
		}
	}
	return settings, others, nil
}

// parseLogin checks that a token can be made for the URL, and that only TLS will carry it.
func parseLogin(base string, parameters []string) (*url.URL, error) {
	scheme, _, _ := strings.Cut(base, ":")
	kind, ok := engines[strings.TrimPrefix(scheme, "sql+")]
	if !ok {
		return nil, errors.New("only PostgreSQL, MySQL and MariaDB have IAM logins")
	}
	u, err := url.Parse(base)
	if err != nil || u.Hostname() == "" || strings.ContainsAny(u.Host, ",%") || strings.Contains(base, "#") || strings.Contains(u.Path, "@") {
		return nil, errors.New("the URL must name exactly one host (write SCHEME://USER@HOST:PORT/DATABASE)")
	}
	if u.User.Username() == "" {
		return nil, errors.New("the URL must name the database user (write SCHEME://USER@HOST:PORT/DATABASE)")
	}
	if password, _ := u.User.Password(); password != "" {
		return nil, errors.New("the URL has a password; remove it, because the token takes its place")
	}
	if u.Port() == "" {
		u.Host = net.JoinHostPort(u.Hostname(), kind.port)
	}
	u.RawQuery, err = kind.secureQuery(parameters)
	return u, err
}

// secureQuery returns a query with exactly one TLS mode, which requires TLS.
func (e engine) secureQuery(parameters []string) (string, error) {
	mode := e.tlsModes[0]
	var kept []string
	for _, pair := range parameters {
		rawName, value, _ := strings.Cut(pair, "=")
		name, err := url.QueryUnescape(rawName)
		name = strings.TrimSpace(name)
		switch {
		case err != nil || strings.Contains(pair, "#"):
			return "", errors.New("wrong percent-encoding in the URL's query")
		case slices.Contains(e.refused, name):
			return "", fmt.Errorf("the parameter %s cannot be used with an IAM login", name)
		case name != e.tlsMode:
			kept = append(kept, pair)
			continue
		}
		if mode = value; e.foldCase {
			mode = strings.ToUpper(value)
		}
		if !slices.Contains(e.tlsModes, mode) {
			return "", fmt.Errorf("a token needs TLS: %s must be one of %s", e.tlsMode, strings.Join(e.tlsModes, ", "))
		}
	}
	return strings.Join(slices.Concat(kept, e.extra, []string{e.tlsMode + "=" + mode}), "&"), nil
}
