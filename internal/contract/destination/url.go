package destination

import (
	"net/url"
	"regexp"
	"strings"
)

// IsURL reports whether a text begins like a webhook's URL.
func IsURL(text string) bool {
	return strings.HasPrefix(text, "https://") || strings.HasPrefix(text, "http://")
}

var queueURL = regexp.MustCompile(`^https?://[^/]+/\d{12}/[\w.-]+$`)

// IsQueueURL reports whether a URL is that of an SQS queue, which is its own name.
func IsQueueURL(text string) bool { return queueURL.MatchString(text) }

// OfEventURL returns the webhook broker's name for a URL that an event supplies.
func OfEventURL(text string) string { return "#" + Hash(EscapeURLToken(text)) }

// BareOf returns [Destination].Bare for an address in which [EscapeURLToken] has encoded an event's URL.
func BareOf(address string) string {
	bare, _, found := strings.Cut(address, "%23")
	if !found || !strings.HasPrefix(bare, "https%3A%2F%2F") {
		return ""
	}
	return "#" + Hash(bare)
}

// OfRouteURL returns the webhook broker's name for a URL that a route's destination spells out.
func OfRouteURL(text string) string {
	host := ""
	if u, err := url.Parse(text); err == nil {
		host = u.Host
	}
	return host + "#" + Hash(text)
}

var webhookName = regexp.MustCompile(`^([^/#]*)#[0-9a-f]{12}$`)

// CutWebhookName reports whether a name is a result of [OfEventURL] or [OfRouteURL]. Only the latter has a host.
func CutWebhookName(name string) (host string, ok bool) {
	match := webhookName.FindStringSubmatch(name)
	if match == nil {
		return "", false
	}
	return strings.ToLower(match[1]), true
}

// maxHostBytes is the length of the longest name in DNS, with a port.
const maxHostBytes = 260

// HostOf returns the host and port of a URL in lower case, or "" if it has none.
func HostOf(text string) string {
	u, err := url.Parse(text)
	if err != nil || len(u.Host) > maxHostBytes {
		return ""
	}
	return strings.ToLower(u.Host)
}

// EscapeURLToken is the webhook broker's EscapeToken.
func EscapeURLToken(token string) string {
	if plain(token) {
		return token
	}
	return strings.ReplaceAll(url.QueryEscape(inner(token)), "+", "%20")
}

// plain reports a token that is its own encoding, as most are.
func plain(token string) bool {
	for i := range len(token) {
		c := token[i]
		digit, letter := '0' <= c && c <= '9', 'a' <= c|0x20 && c|0x20 <= 'z'
		mark := c == '-' || c == '_'
		if !digit && !letter && !mark {
			return false
		}
	}
	return token != ""
}

func inner(token string) string {
	if token == "" {
		return "%"
	}
	token = strings.ReplaceAll(token, "%", "%25")
	if !strings.Contains(token, ".") {
		return token
	}
	var out strings.Builder
	for rest := token; ; {
		end := strings.IndexAny(rest, `/\`)
		piece := rest
		if end >= 0 {
			piece = rest[:end]
		}
		if strings.Trim(piece, ".") == "" {
			piece = strings.ReplaceAll(piece, ".", "%2E")
		}
		out.WriteString(piece)
		if end < 0 {
			return out.String()
		}
		out.WriteByte(rest[end])
		rest = rest[end+1:]
	}
}
