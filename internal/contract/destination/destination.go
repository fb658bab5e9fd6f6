// Package destination names where events go, for the relay and for operators' commands alike.
//
// No table records an event's destination. It follows from the event and its route, so a command
// computes it as the relay does: see [Route].
//
// A broker has a name for each destination, under which a pause is stored. People see that name
// too, unless it varies within a topic: then it may contain a key or a header's value, and they see
// its hash. Commands accept both, and for a URL also the URL itself and its host.
package destination

import (
	"crypto/sha256"
	"encoding/hex"
	"net"
	"slices"
	"strings"
)

// Destination is where an event goes. The zero value says that this is not known.
type Destination struct {
	// Broker is empty if only the event tells of the destination.
	Broker string `json:"broker,omitempty"`
	// Name is the one that logs and metrics show.
	Name string `json:"name"`
	// Host is set for a URL that a route or an event chooses. It includes the port, if the URL has one.
	Host string `json:"host,omitempty"`
	// Stored is the broker's own name for it.
	Stored string `json:"-"`
	// Whole is the name of the destination of which it is a part, or "": see [WholeOf].
	Whole string `json:"-"`
	// Bare is the name that an event's URL would have without its fragment, or "". That is the URL which a
	// customer knows.
	Bare string `json:"-"`
}

// FullName returns the name together with the broker's, if that is known.
func (d Destination) FullName() string { return Join(d.Broker, d.Name) }

// Aliases returns the names under which a pause holds the destination, besides Stored.
func (d Destination) Aliases() []string {
	names := []string{Hash(d.Stored)}
	if d.Whole != "" {
		names = append(names, d.Whole)
	}
	if d.Bare != "" {
		names = append(names, d.Bare)
	}
	if d.Host == "" {
		return names
	}
	if bare, _, err := net.SplitHostPort(d.Host); err == nil {
		names = append(names, bare)
	}
	return append(names, d.Host)
}

// Is reports whether an operator's text means the destination. The text is a name, a URL or a host,
// and may begin with the broker's name and a slash.
func (d Destination) Is(text string) bool {
	if d == (Destination{}) {
		return false
	}
	broker, rest := Split(text)
	namesItsBroker := broker != "" && (d.Broker == broker || d.Broker == "")
	return d.has(text) || namesItsBroker && d.has(rest)
}

func (d Destination) has(text string) bool {
	switch {
	case text == d.Stored, text != "" && text == d.Whole:
		return true
	case IsURL(text):
		return d.Stored == OfEventURL(text) || d.Bare == OfEventURL(text) || d.Stored == OfRouteURL(text)
	}
	d.Whole = "" // unlike a hash and a host, it is case-sensitive
	return text != "" && slices.Contains(d.Aliases(), strings.ToLower(text))
}

// Split separates the name of a broker from the rest of a text. broker is empty if there is none.
func Split(text string) (broker, rest string) {
	broker, rest, found := strings.Cut(text, "/")
	if !found || IsURL(text) {
		return "", text
	}
	return broker, rest
}

// Join undoes [Split].
func Join(broker, rest string) string {
	if broker == "" {
		return rest
	}
	return broker + "/" + rest
}

// Printable returns an operator's text with a name in place of a URL, whose path may be a password.
func Printable(text string) string {
	broker, rest := Split(text)
	if !IsURL(rest) || IsQueueURL(rest) {
		return text
	}
	return Join(broker, Hash(OfEventURL(rest)))
}

// Hash is how logs show a key or a name that may contain one: six bytes of its SHA-256.
func Hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:6])
}
