package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"mime"
	"net"
	"net/http"
	"strings"

	"github.com/postrider/postrider/internal/text/input"
)

// # Who gets in
//
//	another machine          needs the token. Without one the peer must be this machine,
//	                         and no proxy, since anybody can write "Host: localhost"
//	a scraper or a viewer    has the read-only token, which admits no POST and no payload
//	DNS rebinding            makes a foreign name lead here: without a token, Host must
//	                         name this machine; with one, that origin does not have it
//	a page of another site   has no token, but an ingress's cookie or loopback would let
//	                         it in. What a browser marks as cross-origin is refused, and
//	                         a change must be JSON, which no browser sends across origins
//	                         without a preflight, which is never granted
//	a topic, key or error    may hold markup. The page makes text nodes alone, and the
//	                         policy lets no string become markup or script

const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// secure sets the headers that keep a browser from guessing, keeping and sharing.
func secure(h http.Header) {
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
}

// guard authenticates and authorizes requests.
type guard struct{ cfg *Config }

// caller is who made a request.
type caller struct {
	user     string // who has signed on, or ""
	readOnly bool   // it came with the read-only token
}

var errReadOnlyToken = failure{http.StatusForbidden, "the read-only token allows no actions and no payloads", "use the token in admin.token_file, which must differ from it"}

// admit decides on a request to the API, and says who made it.
func (g guard) admit(w http.ResponseWriter, r *http.Request) (c caller, err error) {
	if c, err = g.identify(w, r); err != nil {
		return c, err
	}
	kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	switch {
	case isForeign(r), new(http.CrossOriginProtection).Check(r) != nil:
		return c, failure{http.StatusForbidden, "request from another origin", "a proxy in between must pass Host on as it is"}
	case r.Method != http.MethodPost:
		return c, nil
	case c.readOnly:
		return c, errReadOnlyToken
	case !g.cfg.Actions:
		return c, failure{http.StatusForbidden, "this page is read-only", "set admin.actions, or use the command line"}
	case kind != "application/json":
		return c, failure{http.StatusUnsupportedMediaType, "the request is not JSON", "send Content-Type: application/json"}
	case c.user == "" && g.cfg.UserHeader != "":
		return c, failure{http.StatusForbidden, "nobody has signed on", "come through the ingress, which sets " + g.cfg.UserHeader}
	}
	return c, nil
}

func (g guard) identify(w http.ResponseWriter, r *http.Request) (caller, error) {
	if g.cfg.Authorize != nil {
		user, ok := g.cfg.Authorize(r)
		if !ok {
			return caller{}, failure{http.StatusForbidden, "not allowed", "sign in to the application as a user who has this permission"}
		}
		return caller{user: user}, nil
	}
	readOnly, err := g.checkToken(w, r)
	return caller{r.Header.Get(g.cfg.UserHeader), readOnly}, err
}

func (g guard) hasToken() bool { return g.cfg.TokenFile != "" || g.cfg.ReadTokenFile != "" }

var errNotLocal = failure{http.StatusForbidden, "without a token file this address answers to localhost only", "set admin.token_file"}

// isForeign reports whether a browser asks on behalf of a page of another origin.
func isForeign(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	return site == "cross-site" || site == "same-site"
}

// protect guards the metrics.
func (g guard) protect(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := g.checkToken(w, r); err != nil {
			http.Error(w, err.Error(), failureOf(err).status)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// checkToken lets a request through that carries a token or, where there is
// none, that this machine has addressed to itself.
//
// The read-only token comes first, so that it gains nothing if both files hold it. A file that
// cannot be read does not lock out the other token.
func (g guard) checkToken(w http.ResponseWriter, r *http.Request) (readOnly bool, err error) {
	if !g.hasToken() {
		proxied := r.Header.Get("Forwarded")+r.Header.Get("X-Forwarded-For")+r.Header.Get("X-Real-Ip") != ""
		if proxied || !isLocal(r.Host) || !isLocal(r.RemoteAddr) {
			return false, errNotLocal
		}
		return false, nil
	}
	scheme, given, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		given = ""
	}
	reader, full := g.readToken(g.cfg.ReadTokenFile), g.readToken(g.cfg.TokenFile)
	switch {
	case reader == "" && full == "":
		return false, failure{http.StatusInternalServerError, "the server cannot read its token", "see the relay's log"}
	case isToken(given, reader):
		return true, nil
	case isToken(given, full):
		return false, nil
	}
	w.Header().Set("WWW-Authenticate", "Bearer")
	return false, failure{http.StatusUnauthorized, "token missing or wrong", "it is in the file that admin.token_file or admin.read_token_file names"}
}

// readToken returns "" if there is no token.
func (g guard) readToken(file string) string {
	if file == "" {
		return ""
	}
	token, err := input.ReadSecret(file)
	if err != nil || token == "" {
		g.cfg.Logger.Error("token file unreadable or empty: its token is refused", "file", file)
		return ""
	}
	return token
}

// isToken compares hashes, so that the comparison's time tells not even the length.
func isToken(given, token string) bool {
	a, b := sha256.Sum256([]byte(given)), sha256.Sum256([]byte(token))
	return token != "" && subtle.ConstantTimeCompare(a[:], b[:]) == 1
}

// isLocal reports whether a host, with or without a port, is this machine.
func isLocal(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.Trim(host, "[]")
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}
