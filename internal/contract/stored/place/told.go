package place

import (
	neturl "net/url"
	"strings"
)

// Told lets a broker that a Go program has made tell its place. The broker embeds it under an
// unexported alias, so that the public API gains nothing.
type Told struct{ at Place }

// Tell takes a broker's kind and URL. Without a URL, as if that is in a file, it tells only of a kind that binds nothing.
func Tell(kind, url string) Told {
	at := New(kind, HostsIn(url))
	if at.Hosts == "" && at.binds() {
		return Told{}
	}
	return Told{at.Within(pathIn(url))}
}

func pathIn(url string) string {
	_, rest, _ := strings.Cut(url, "://")
	rest = rest[strings.LastIndexByte(rest, '@')+1:]
	rest, _, _ = strings.Cut(rest, "?")
	_, path, _ := strings.Cut(rest, "/")
	if plain, err := neturl.PathUnescape(path); err == nil {
		return plain
	}
	return path
}

func (t Told) place() Place { return t.at }

// Of returns the place that a broker tells, or the zero value.
func Of(broker any) Place {
	if b, ok := broker.(interface{ place() Place }); ok {
		return b.place()
	}
	return Place{}
}
