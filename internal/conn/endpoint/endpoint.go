// Package endpoint reads the settings that say how to reach a server: URLs with several
// hosts, files that hold secrets, and TLS files.
//
// Nothing is cached. Callers read the files for each new connection, so a rotated secret
// or certificate works without a restart. No error contains a URL or a file's content.
package endpoint

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/postrider/postrider/internal/conn/connstr"
	"github.com/postrider/postrider/internal/text/input"
)

// Form describes URLs of the form scheme://[user:password@]host[:port][,host…][/path].
// Package net/url cannot parse such a list of hosts.
type Form struct {
	// Ports maps each allowed scheme to its default port. With an empty default port,
	// hosts stay as they are written.
	Ports map[string]string
	// Path allows a path after the last host.
	Path bool
}

// URL is a parsed URL. The credentials are separate from the hosts, so that a client
// library's errors cannot show them.
type URL struct {
	Scheme string
	User   *url.Userinfo // nil if the URL has no credentials
	Hosts  []string      // host:port
	Path   string        // still escaped, and without its first slash
}

// Parse reports whether raw has the form, and returns its parts.
func (f Form) Parse(raw string) (URL, bool) {
	scheme, rest, ok := strings.Cut(strings.TrimSpace(raw), "://")
	port, known := f.Ports[scheme]
	if !ok || !known {
		return URL{}, false
	}
	parsed := URL{Scheme: scheme}
	if login, hosts, found := strings.CutLast(rest, "@"); found {
		u, err := url.Parse(scheme + "://" + login + "@host")
		if err != nil || u.User == nil {
			return URL{}, false
		}
		parsed.User, rest = u.User, hosts
	}
	if f.Path {
		rest, parsed.Path, _ = strings.Cut(rest, "/")
	}
	for host := range strings.SplitSeq(rest, ",") {
		u, err := url.Parse(scheme + "://" + strings.TrimSpace(host))
		if err != nil || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" {
			return URL{}, false
		}
		if port != "" {
			u.Host = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))
		}
		parsed.Hosts = append(parsed.Hosts, u.Host)
	}
	return parsed, true
}

// CheckURL validates the settings url and url_file. It does not read the file, which may
// appear later.
func CheckURL[T any](url, file string, parse func(string) (T, error)) error {
	switch {
	case url == "" && file == "":
		return errors.New("url: missing")
	case url != "" && file != "":
		return errors.New("url and url_file: only one of them")
	case url != "":
		_, err := parse(url)
		return err
	}
	return nil
}

// LoadURL parses the URL in file, without its query. If file is empty, it parses url.
func LoadURL[T any](url, file string, parse func(string) (T, error)) (parsed T, err error) {
	if file != "" {
		if url, err = connstr.ReadBroker(file); err != nil {
			return parsed, fmt.Errorf("url_file: %w", err)
		}
		url, _, _ = strings.Cut(url, "?")
	}
	return parse(url)
}

// Secret returns the secret in file. If file is empty, it returns fallback. An error
// starts with setting, the name under which the file is configured.
func Secret(setting, file, fallback string) (string, error) {
	if file == "" {
		return fallback, nil
	}
	secret, err := input.ReadSecret(file)
	if err != nil {
		return "", fmt.Errorf("%s: %w", setting, err)
	}
	return secret, nil
}
