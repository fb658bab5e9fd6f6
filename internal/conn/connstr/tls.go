package connstr

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// tlsMode is how much protection a connection demands. A higher mode demands more.
type tlsMode int

const (
	unset tlsMode = iota
	disable
	allow
	prefer
	require
	verifyCA
	verifyFull
)

// modeNames has each mode's name in PostgreSQL and in MySQL, and then its keys in all clients.
var modeNames = [...][3]string{
	disable:    {"disable", "DISABLED", "disable disabled none"},
	allow:      {"allow", "PREFERRED", "allow"},
	prefer:     {"prefer", "PREFERRED", "prefer preferred"},
	require:    {"require", "REQUIRED", "require required noverify skipverify trust"},
	verifyCA:   {"verify-ca", "VERIFY_CA", "verifyca"},
	verifyFull: {"verify-full", "VERIFY_IDENTITY", "verifyfull verifyidentity"},
}

// tlsChoice collects what the parameters say about TLS.
type tlsChoice struct {
	// named is the mode that the last sslmode names.
	named tlsMode
	// switched is the mode that a switch such as useSSL implies. A named mode wins over it.
	switched tlsMode
	// least is the mode that a demand such as sslaccept=strict needs.
	least tlsMode
	// trusting says that the server's certificate is not to be verified.
	trusting      bool
	ca, cert, key string
}

// tlsName matches the key of any parameter that may affect TLS.
var tlsName = regexp.MustCompile(`ssl|tls|cert|trust|keystore|encrypt|cipher|verify|secure|channelbinding`)

// refusedTLSKeys are well-known parameters that Postrider cannot honor. Listing them lets an
// error name them even after a password.
const refusedTLSKeys = "sslidentity sslcrl sslcrldir sslcapath sslcipher sslhostnameverifier sslmaxprotocolversion " +
	"trustcertificatekeystoreurl trustcertificatekeystorepassword clientcertificatekeystoreurl truststore keystore"

// tlsKeys maps the key of each TLS parameter to its handler.
var tlsKeys = map[string]func(*connection, param) error{
	"sslmode": (*connection).nameMode,

	"ssl": (*connection).switchTLS, "tls": (*connection).switchTLS, "usessl": (*connection).switchTLS,
	"ssldisabled": func(c *connection, p param) error { return c.ifOn(p, func() { c.tls.switched = disable }, func() {}) },

	"requiressl":              demand(require),
	"verifyservercertificate": demand(verifyCA), "sslverifycert": demand(verifyCA),
	"sslverifyidentity": demand(verifyFull), "sslcheckhostname": demand(verifyFull),
	"sslverifyservercert": demand(verifyFull), "rejectunauthorized": demand(verifyFull),
	"trustservercertificate": func(c *connection, p param) error {
		return c.ifOn(p, func() { c.tls.trusting = true }, func() { c.ignore(p) })
	},
	"sslaccept": (*connection).prismaAccept, "sslfactory": (*connection).javaFactory,

	"sslrootcert": takeCA, "sslca": takeCA, "rootcertificate": takeCA, "serversslcert": takeCA, "cacertificatefile": takeCA,
	"sslcert": takeCert, "sslcertificate": takeCert,
	"sslkey": func(c *connection, p param) error { c.tls.key = p.value; return nil },

	// Go's TLS client uses no compression and at least TLS 1.2.
	"sslcompression":        harmlessIf(`^[01]$`),
	"gssencmode":            harmlessIf(`^(?:disable|prefer)$`),
	"sslminprotocolversion": harmlessIf(`^TLSv1(?:\.[12])?$`),
	"enabledtlsprotocols":   harmlessIf(`1\.2`), "tlsversions": harmlessIf(`1\.2`), "tlsversion": harmlessIf(`1\.2`),
}

func takeCA(c *connection, p param) error   { c.tls.ca = p.value; return nil }
func takeCert(c *connection, p param) error { c.tls.cert = p.value; return nil }

// demand handles a switch that needs a mode when it is on.
func demand(mode tlsMode) func(*connection, param) error {
	return func(c *connection, p param) error {
		return c.ifOn(p, func() { c.tls.least = max(c.tls.least, mode) }, func() { c.ignore(p) })
	}
}

// harmlessIf handles a parameter that asks for nothing more than the connection has anyway.
func harmlessIf(pattern string) func(*connection, param) error {
	harmless := regexp.MustCompile(pattern)
	return func(c *connection, p param) error {
		if !harmless.MatchString(p.value) {
			return unsupportedTLS(p.name, c.kind)
		}
		c.ignore(p)
		return nil
	}
}

func (c *connection) ifOn(p param, on, off func()) error {
	switch value := strings.ToLower(p.value); {
	case among(value, "true 1 yes on"):
		on()
	case among(value, "false 0 no off"):
		off()
	default:
		return unsupportedTLS(p.name, c.kind)
	}
	return nil
}

func modeNamed(value string) tlsMode {
	for mode, names := range modeNames {
		if among(keyOf(value), names[2]) {
			return tlsMode(mode)
		}
	}
	return unset
}

func (c *connection) nameMode(p param) error {
	if c.tls.named = modeNamed(p.value); c.tls.named == unset && p.value != "" {
		return fmt.Errorf("%s has an unknown value (%s)", p.name, modeHint(c.kind))
	}
	return nil
}

func (c *connection) switchTLS(p param) error {
	mode := modeNamed(p.value)
	switch value := strings.ReplaceAll(p.value, " ", ""); {
	case c.kind == postgres && !c.jdbc && p.name == "ssl" && value == "true":
		if c.value("sslmode") != "" {
			c.tls.named = require // libpq reads it as one more sslmode, and the last one holds
		} else {
			c.tls.switched = verifyFull // as in Node's drivers, whose users write it
		}
	case mode != unset:
		c.tls.switched = mode
	case value == `{"rejectUnauthorized":true}`: // Node.js
		c.tls.least = verifyFull
	case value == `{"rejectUnauthorized":false}`:
		c.tls.switched = require
	default:
		on, off := require, disable
		if c.jdbc && c.kind == postgres {
			off = prefer // the default of that driver
		}
		// These drivers verify the certificate and the host name once TLS is switched on.
		if p.key == "tls" || c.jdbc && (c.kind == postgres || c.scheme == "mariadb") {
			on = verifyFull
		}
		return c.ifOn(p, func() { c.tls.switched = on }, func() { c.tls.switched = off })
	}
	return nil
}

func (c *connection) prismaAccept(p param) error {
	switch keyOf(p.value) {
	case "strict":
		c.tls.least = verifyFull
	case "acceptinvalidcerts":
		c.tls.trusting, c.tls.switched = true, require
	default:
		return unsupportedTLS(p.name, c.kind)
	}
	return nil
}

func (c *connection) javaFactory(p param) error {
	switch p.value {
	case "org.postgresql.ssl.NonValidatingFactory":
		c.tls.trusting = true
	case "org.postgresql.ssl.DefaultJavaSSLFactory": // it verifies with the system's authorities
		if modeNamed(c.value("sslmode")) >= require {
			c.tls.least = max(c.tls.least, verifyCA)
		}
		c.ignore(p)
	default:
		return unsupportedTLS(p.name, c.kind)
	}
	return nil
}

func (c *connection) refuseTLS(p param) error { return unsupportedTLS(c.label(p), c.kind) }

func unsupportedTLS(name, kind string) error {
	files := "sslrootcert, sslcert and sslkey"
	if kind == mysql {
		files = "ssl-ca, ssl-cert and ssl-key"
	}
	return fmt.Errorf("the parameter %s affects encryption, and Postrider does not support it or its value (%s; name PEM files with %s)", name, modeHint(kind), files)
}

func modeHint(kind string) string {
	if kind == mysql {
		return "set ssl-mode to DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY"
	}
	return "set sslmode to disable, allow, prefer, require, verify-ca or verify-full"
}

// applyTLS writes the parameters that express the choice.
func (c *connection) applyTLS() error {
	t := c.tls
	// Prisma calls the authority's certificate sslcert. A client's certificate would have a key.
	if t.ca == "" && t.key == "" && c.has("sslaccept schema connectionlimit pgbouncer pooltimeout") {
		t.ca, t.cert = t.cert, ""
	}
	if c.kind == mysql && t.ca == "system" {
		t.ca, t.least = "", verifyFull
	}
	switch {
	case t.trusting:
		t.switched = min(t.switched, require)
	case t.switched == require && t.ca != "": // MySQL's REQUIRED would not use the authority
		t.switched = verifyCA
	case t.switched == require && t.cert != "":
		t.switched = verifyFull
	}
	mode := cmp.Or(t.named, t.switched)
	if mode == disable && t.least != unset {
		return fmt.Errorf("one parameter turns TLS off and another demands it (remove both and %s)", modeHint(c.kind))
	}
	mode = max(mode, t.least)
	names, column := [4]string{"sslmode", "sslrootcert", "sslcert", "sslkey"}, 0
	if c.kind == mysql {
		names, column = [4]string{"ssl-mode", "ssl-ca", "ssl-cert", "ssl-key"}, 1
	}
	if t.switched > mode || t.switched == disable && mode > disable || t.trusting && mode != require {
		c.note("the parameters for TLS disagree, and the connection uses " + names[0] + "=" + modeNames[cmp.Or(mode, prefer)][column])
	}
	for i, value := range []string{modeNames[mode][column], t.ca, t.cert, t.key} {
		if value != "" {
			c.keep(names[i], value)
		}
	}
	return nil
}
