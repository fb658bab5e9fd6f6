package pgserver

import (
	"os"
	"regexp"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// These match a parameter with a value, in a URL or in a list of keywords.
var (
	namesMode        = regexp.MustCompile(`(?:^|[?&\s])sslmode\s*=\s*'?\w`)
	namesCertificate = regexp.MustCompile(`(?:^|[?&\s])ssl(?:root)?cert\s*=\s*'?[^&'\s]`)
	switchesTLSOn    = regexp.MustCompile(`[?&]ssl=true(?:&|$)`)
)

// VerifyIfAsked makes verify-full the mode of a connection whose string or environment names a
// certificate and no sslmode. pgx, like libpq, would accept any server, even one without TLS.
// The same goes for ssl=true, with which Node's drivers verify. Unix sockets have no TLS.
func VerifyIfAsked(cc *pgx.ConnConfig) {
	if !asksForVerification(cc.ConnString()) {
		return
	}
	all := attempts(&cc.Config)
	encrypted := map[string]bool{}
	for _, f := range all {
		if f.TLSConfig == nil {
			continue
		}
		encrypted[f.Host] = true
		// A service file or the application may have chosen a verification of its own.
		if f.TLSConfig.InsecureSkipVerify && f.TLSConfig.VerifyPeerCertificate == nil && f.TLSConfig.VerifyConnection == nil {
			f.TLSConfig = f.TLSConfig.Clone()
			f.TLSConfig.InsecureSkipVerify, f.TLSConfig.ServerName = false, f.Host
		}
	}
	all = slices.DeleteFunc(all, func(f *pgconn.FallbackConfig) bool { return f.TLSConfig == nil && encrypted[f.Host] })
	setAttempts(&cc.Config, all)
}

func asksForVerification(connString string) bool {
	switch {
	case namesMode.MatchString(connString):
		return false
	case switchesTLSOn.MatchString(connString):
		return true
	case os.Getenv("PGSSLMODE") != "":
		return false
	}
	return namesCertificate.MatchString(connString) || os.Getenv("PGSSLROOTCERT") != "" || os.Getenv("PGSSLCERT") != ""
}

// attempts lists the hosts in the order in which pgx tries them, each with and without TLS if it may.
func attempts(cc *pgconn.Config) []*pgconn.FallbackConfig {
	return append([]*pgconn.FallbackConfig{{Host: cc.Host, Port: cc.Port, TLSConfig: cc.TLSConfig}}, cc.Fallbacks...)
}

func setAttempts(cc *pgconn.Config, all []*pgconn.FallbackConfig) {
	cc.Host, cc.Port, cc.TLSConfig, cc.Fallbacks = all[0].Host, all[0].Port, all[0].TLSConfig, all[1:]
}
