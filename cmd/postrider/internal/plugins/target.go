package plugins

import (
	"net/url"
	"path/filepath"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/conn/fileurl"
	"github.com/postrider/postrider/internal/contract/stored/place"
	"github.com/postrider/postrider/relay"
)

// TargetOf returns what relays compare of a broker. It is empty for a URL that [NewBroker] refuses.
func TargetOf(b config.Broker) relay.Target {
	text, err := b.Connect()
	if err != nil {
		return relay.Target{}
	}
	scheme, _ := config.SchemeOf(text)
	kind, known := brokersByScheme()[scheme]
	if !known {
		return relay.Target{}
	}
	name, _, _ := strings.Cut(kind.schemes, " ")
	if d, ok := databasesByScheme()[strings.TrimPrefix(scheme, "sql+")]; ok {
		name = "sql+" + d.Schemes[0]
	}
	path, hasHost := strings.CutPrefix(text[len(scheme+":"):], "//") // Connect has removed the query
	var hosts string
	if hasHost && scheme != "file" {
		if !b.HasOwnAddress() {
			hosts = place.HostsIn(text)
		}
		_, path, _ = strings.Cut(path, "/")
		if plain, err := url.PathUnescape(path); err == nil {
			path = plain
		}
	} else if absolute, err := filepath.Abs(fileurl.Path(path)); err == nil && path != "" {
		path = filepath.ToSlash(absolute)
	}
	return relay.Target{Kind: name, Hosts: hosts, Path: strings.Trim(path, "/")}
}
