package plugins

import (
	"io"
	"slices"

	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

func newSQLInbox(b config.Broker, options map[string]string, _ io.Writer) (relay.Broker, error) {
	source, err := inboxIAM(b, options)
	if err != nil {
		return nil, err
	}
	if source != nil {
		b.URL, b.URLFile = source.unsigned, ""
	}
	// What is no option of ours in the URL's query is the database's own, and stays
	// there.
	for name := range options {
		if _, given := b.Options[name]; !given && !slices.Contains(sqlinbox.Options(), name) {
			delete(options, name)
		}
	}
	cfg, err := sqlinbox.Parse(b.URL, options)
	if err != nil {
		return nil, err
	}
	cfg.URLFile = b.URLFile
	cfg.TLS = sqlinbox.TLS{CAFile: b.TLS.CAFile, CertFile: b.TLS.CertFile, KeyFile: b.TLS.KeyFile}
	if source != nil {
		cfg.URLSource = source
	}
	return sqlinbox.New(cfg)
}
