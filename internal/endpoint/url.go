package endpoint

import (
	"cmp"
	"net"
	"net/url"
	"strings"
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
	if at := strings.LastIndexByte(rest, '@'); at >= 0 {
		u, err := url.Parse(scheme + "://" + rest[:at] + "@host")
		if err != nil || u.User == nil {
			return URL{}, false
		}
		parsed.User, rest = u.User, rest[at+1:]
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
