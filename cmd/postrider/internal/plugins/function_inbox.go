package plugins

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/cmd/postrider/internal/auth/awsauth"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// FunctionInbox says where a consumer that calls a SQL function records its events.
type FunctionInbox struct {
	// URL is that of a database, with the TLS files and the IAM settings in its query.
	URL string
	// Schema and Table are "" for the defaults.
	Schema, Table string
	// Consumer is the name in the inbox.
	Consumer string
}

// FunctionInboxOf returns the inbox of a consumer for which [config.Consumer.CallsFunction] holds.
func FunctionInboxOf(one config.Consumer) (FunctionInbox, error) {
	b := one.To.Broker()
	options, err := b.AllOptions()
	if err != nil {
		return FunctionInbox{}, err
	}
	text, err := b.FullURL()
	if err != nil {
		return FunctionInbox{}, err
	}
	ours := maps.Clone(options)
	maps.DeleteFunc(ours, func(name, _ string) bool { return !slices.Contains(sqlinbox.Options(), name) })
	cfg, err := sqlinbox.Parse(text, ours)
	if err != nil {
		return FunctionInbox{}, err
	}
	base, given, _ := strings.Cut(strings.TrimPrefix(cfg.URL, "sql+"), "?")
	query, _ := url.ParseQuery(given) // Parse has checked it
	for _, name := range awsauth.Settings() {
		if value, ok := options[name]; ok {
			query.Set(name, value)
		}
	}
	addTLS(query, b.TLS, strings.HasPrefix(base, "mysql:"))
	return FunctionInbox{config.WithQuery(base, query), cfg.Schema, cfg.Inbox, cmp.Or(cfg.Consumer, one.Name)}, nil
}

// addTLS gives the files the meaning that they have in [sqlinbox.TLS].
func addTLS(query url.Values, files config.TLS, mysql bool) {
	ca, cert, key, mode, verify := "sslrootcert", "sslcert", "sslkey", "sslmode", "verify-full"
	if mysql {
		ca, cert, key, mode, verify = "ssl-ca", "ssl-cert", "ssl-key", "ssl-mode", "VERIFY_IDENTITY"
	}
	for name, file := range map[string]string{ca: files.CAFile, cert: files.CertFile, key: files.KeyFile} {
		if file != "" {
			query.Set(name, file)
		}
	}
	if files.CAFile != "" && !query.Has(mode) {
		query.Set(mode, verify)
	}
}
