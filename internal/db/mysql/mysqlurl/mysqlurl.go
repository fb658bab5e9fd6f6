// Package mysqlurl reads mysql:// URLs and sets the session state of their connections. The
// store, the SQL inbox broker and the command share it.
package mysqlurl

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/text/input"
)

// errURL repeats nothing of the URL, which may hold a password anywhere.
var errURL = errors.New("not a MySQL URL (write mysql://USER:PASSWORD@HOST:PORT/DATABASE)")

// Parse makes the driver's configuration of a URL, and reads the files that it names.
// ParseURL of store/mysql says what its query may hold.
func Parse(text string) (*mysql.Config, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "mysql" || u.Opaque != "" || strings.Count(u.Path, "/") > 1 || u.Fragment != "" {
		return nil, errURL
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, errURL
	}
	cfg := mysql.NewConfig()
	cfg.Net, cfg.Addr, cfg.DBName = "tcp", u.Host, strings.TrimPrefix(u.Path, "/")
	if u.Port() == "" {
		cfg.Addr = net.JoinHostPort(u.Hostname(), "3306")
	}
	if u.User != nil {
		cfg.User = u.User.Username()
		cfg.Passwd, _ = u.User.Password()
	}
	for name := range query {
		switch name {
		case "ssl-mode", "ssl-ca", "ssl-cert", "ssl-key", cleartextOption:
		case "socket":
			cfg.Net, cfg.Addr = "unix", query.Get(name)
		default:
			return nil, fmt.Errorf("option %q: not one of socket, ssl-mode, ssl-ca, ssl-cert, ssl-key, %s", name, cleartextOption)
		}
	}
	switch {
	case cfg.DBName == "":
		return nil, errors.New("no database in the URL (write mysql://USER:PASSWORD@HOST:PORT/DATABASE)")
	case cfg.Net == "tcp" && u.Hostname() == "":
		return nil, errURL
	}
	if err := secure(cfg, u.Hostname(), query); err != nil {
		return cfg, err
	}
	return cfg, allowCleartext(cfg, query)
}

// secure sets up TLS. Without a mode, ssl-ca means VERIFY_CA, as it does in MySQL's own client.
func secure(cfg *mysql.Config, host string, query url.Values) error {
	mode := strings.ToUpper(query.Get("ssl-mode"))
	switch {
	case mode != "":
	case query.Get("ssl-ca") != "":
		mode = "VERIFY_CA"
	case query.Get("ssl-cert") != "": // the system's authorities vouch only for a name
		mode = "VERIFY_IDENTITY"
	default:
		mode = "PREFERRED"
	}
	if mode == "DISABLED" || cfg.Net == "unix" {
		return nil
	}
	t := &tls.Config{ServerName: host, InsecureSkipVerify: true} //nolint:gosec // as asked for; the stricter modes change it
	if file := query.Get("ssl-ca"); file != "" {
		var err error
		if t.RootCAs, err = endpoint.LoadRoots("ssl-ca", file); err != nil {
			return err
		}
	}
	if file := query.Get("ssl-cert"); file != "" {
		cert, err := endpoint.LoadKeyPair(file, query.Get("ssl-key"))
		if err != nil {
			return fmt.Errorf("ssl-cert and ssl-key: %w", err)
		}
		t.Certificates = []tls.Certificate{cert}
	}
	switch mode {
	case "PREFERRED":
		cfg.AllowFallbackToPlaintext = true
	case "REQUIRED":
	case "VERIFY_CA":
		t.VerifyConnection = func(s tls.ConnectionState) error { return signed(s, t.RootCAs) }
	case "VERIFY_IDENTITY":
		t.InsecureSkipVerify = false
	default:
		return fmt.Errorf("ssl-mode %q: not one of DISABLED, PREFERRED, REQUIRED, VERIFY_CA, VERIFY_IDENTITY", mode)
	}
	cfg.TLS = t
	return nil
}

// signed checks a server's certificate, but for its name.
func signed(s tls.ConnectionState, roots *x509.CertPool) error {
	between := x509.NewCertPool()
	for _, cert := range s.PeerCertificates[1:] {
		between.AddCert(cert)
	}
	_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between})
	return err
}

// cleartextOption has the name that the mysql client gives it.
const cleartextOption = "enable-cleartext-plugin"

// allowCleartext lets the server ask for the password itself instead of a hash. Logins by
// token need that. It is refused for a connection that could come up without TLS.
func allowCleartext(cfg *mysql.Config, query url.Values) error {
	if !query.Has(cleartextOption) {
		return nil
	}
	enabled, err := input.Bool(query.Get(cleartextOption))
	if err != nil {
		return fmt.Errorf("%s: not true or false", cleartextOption)
	}
	if enabled && (cfg.TLS == nil || cfg.AllowFallbackToPlaintext) {
		return errors.New(cleartextOption + ": needs TLS (use TCP with ssl-mode VERIFY_IDENTITY, VERIFY_CA or REQUIRED)")
	}
	cfg.AllowCleartextPasswords = enabled
	return nil
}
