package connstr

import (
	"errors"
	"regexp"
	"slices"
	"strings"
)

// mask stands for a secret.
const mask = "***"

// param is one NAME=VALUE of a connection string.
type param struct {
	name, key, value string
	// familiar says that some client has a parameter of this name.
	familiar bool
	// suspect says that it has an unfamiliar name and follows a password, so it may be the
	// rest of that password.
	suspect bool
}

// connection is a database's connection string taken apart. The read methods fill it from one
// of the forms, and translate makes Postrider's URL of it.
type connection struct {
	Parsed
	kind string
	// scheme and driver are the two parts of postgresql+asyncpg.
	scheme, driver   string
	jdbc, semicolons bool
	// own lists the parameters that belong to the caller.
	own string

	login
	hosts, database string
	params          []param
	doubtful        bool

	// host and port are from parameters, which win over hosts.
	host, port string
	tls        tlsChoice
	kept       []param
	ignored    []string
}

func (c *connection) add(name, value string) {
	p := param{name: name, key: keyOf(name), value: value}
	p.familiar = c.isFamiliar(p)
	p.suspect = !p.familiar && slices.ContainsFunc(c.params, func(before param) bool { return isPasswordName(before.name) })
	c.params = append(c.params, p)
}

// has reports whether one of the listed keys is among the parameters.
func (c *connection) has(keys string) bool {
	return slices.ContainsFunc(c.params, func(p param) bool { return among(p.key, keys) })
}

// value returns the last value of one of the listed keys.
func (c *connection) value(keys string) string {
	for _, p := range slices.Backward(c.params) {
		if among(p.key, keys) {
			return p.value
		}
	}
	return ""
}

func (c *connection) note(text string) { c.Notes = append(c.Notes, text) }

var plainName = regexp.MustCompile(`^[\w. -]{1,60}$`)

// label names a parameter in a message, unless the name may be part of a password.
func (c *connection) label(p param) string {
	if p.suspect || c.doubtful && !p.familiar || !plainName.MatchString(p.name) && !railsVariable.MatchString(p.name) {
		return mask
	}
	return p.name
}

func (c *connection) keep(name, value string) {
	c.kept = append(c.kept, param{name: name, value: value, familiar: true})
}

func (c *connection) ignore(p param) {
	if label := c.label(p); !slices.Contains(c.ignored, label) {
		c.ignored = append(c.ignored, label)
	}
}

// strayPassword finds a password in another value, where a wrong separator has put it.
var strayPassword = regexp.MustCompile(`(?i)(?:password|pwd)\s*=`)

var errSeparator = errors.New("the password is not separated from the value before it (use & in a URL, and spaces between keywords)")

func (c *connection) translate() (Parsed, error) {
	if strayPassword.MatchString(c.database) || strayPassword.MatchString(c.user) {
		return Parsed{}, errSeparator
	}
	for _, p := range c.params {
		if !isPasswordName(p.name) && strayPassword.MatchString(p.value) {
			return Parsed{}, errSeparator
		}
		if err := c.take(p); err != nil {
			return Parsed{}, err
		}
	}
	if err := c.applyTLS(); err != nil {
		return Parsed{}, err
	}
	if len(c.ignored) > 0 {
		c.note("ignored parameters that Postrider does not use: " + strings.Join(c.ignored, ", "))
	}
	if slices.Contains(c.ignored, mask) {
		c.note("the parameter shown as " + mask + " may be a part of the password (" + encodingHint + ")")
	}
	err := c.render()
	return c.Parsed, err
}

// placeHost moves the parameters host and port into the URL's host part. The directory of a
// Unix socket and a list of hosts stay parameters.
func (c *connection) placeHost() error {
	switch host := strings.Trim(c.host, "[]"); {
	case c.host == "" && c.port == "":
	case !portList.MatchString(c.port):
		return errors.New("the port is not a number")
	case c.kind == mysql && strings.HasPrefix(host, "/"):
		c.keep("socket", host)
	case c.hosts == "" && hostAndPort.MatchString(c.host) && c.port == "":
		c.hosts = c.host
	case (c.hosts == "" || c.kind == mysql) && plainHost.MatchString(host) && !strings.Contains(c.port, ","):
		if c.hosts = host; strings.Contains(host, ":") {
			c.hosts = "[" + host + "]"
		}
		c.hosts = strings.TrimSuffix(c.hosts+":"+c.port, ":")
	case c.kind == mysql && c.host == "" && plainHost.MatchString(c.hosts) && !strings.ContainsAny(c.hosts+c.port, ":,"):
		c.hosts += ":" + c.port
	case c.kind == mysql:
		return errAddress
	default:
		for _, p := range [][2]string{{"host", c.host}, {"port", c.port}} {
			if p[1] != "" {
				c.keep(p[0], p[1])
			}
		}
	}
	return nil
}

var (
	portList    = regexp.MustCompile(`^[\d,]*$`)
	plainHost   = regexp.MustCompile(`^(?:[\w.-]+|[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:.]*)$`)
	hostAndPort = regexp.MustCompile(`^[\w.-]+:\d{1,5}(?:,[\w.-]+:\d{1,5})*$`)
)

func (c *connection) render() error {
	var base, shown string
	if c.kind == sqlite {
		var err error
		if base, err = c.sqliteURL(); err != nil {
			return err
		}
		shown = base
	} else {
		if err := c.placeHost(); err != nil {
			return err
		}
		if c.kind == mysql && strings.Contains(c.hosts, ",") {
			return errors.New("MySQL takes one host (name the primary, or a proxy in front of it)")
		}
		rest := c.hosts
		if c.database != "" || len(c.kept) > 0 {
			rest += "/" + escape(c.database, "")
		}
		base = c.kind + "://" + c.login.String() + rest
		shown = c.kind + "://" + login{user: c.user}.String() + rest
		if c.hasPassword {
			shown = c.kind + "://" + escape(c.user, "") + ":" + mask + "@" + rest
		}
	}
	separator := "?"
	for _, p := range c.kept {
		pair := escape(p.name, "") + "=" + escape(p.value, "/,:")
		base += separator + pair
		if isPasswordName(p.name) || !p.familiar {
			pair = c.label(p) + "=" + mask
		}
		shown, separator = shown+separator+pair, "&"
	}
	c.URL, c.Redacted = base, shown
	if c.doubtful {
		c.Redacted = c.kind + "://" + mask
	}
	return nil
}

var (
	keywordStart = regexp.MustCompile(`^[A-Za-z][\w ]*=`)
	// libpqSeparator finds a keyword after white space that does not follow a semicolon.
	libpqSeparator = regexp.MustCompile(`[^;\s]\s+(?:host|dbname|user|port)\s*=`)
	libpqPair      = regexp.MustCompile(`(?s)^([\w.]+)\s*=\s*(?:'((?:[^'\\]|\\.)*)'|((?:[^'\s\\]|\\.)(?:[^\s\\]|\\.)*)?)(?:\s+|$)`)
	backslash      = regexp.MustCompile(`(?s)\\(.)`)
	semicolonPair  = regexp.MustCompile(`^([A-Za-z][\w -]*?)\s*=\s*(?:"((?:[^"]|"")*)"|'((?:[^']|'')*)'|([^;]*?))\s*(?:;[;\s]*|$)`)

	errKeywords   = errors.New("not a list of NAME=VALUE pairs (put a value that has spaces or semicolons in single quotes)")
	errWhichKind  = errors.New("the connection string does not say whether it is for PostgreSQL or MySQL (write postgres://USER:PASSWORD@HOST:PORT/DATABASE or mysql://USER:PASSWORD@HOST:PORT/DATABASE)")
	errNoKeywords = errors.New("the connection string names no host, database or service (write host=HOST dbname=DATABASE user=USER, or a URL)")
)

// readKeywords reads libpq's "host=db dbname=shop" and ADO.NET's "Host=db;Database=shop".
func (c *connection) readKeywords(text string) error {
	first, _, _ := strings.Cut(text, "=")
	if strings.Contains(text, ";") && !libpqSeparator.MatchString(text) || among(keyOf(first), fileKeys) {
		return c.readSemicolons(text)
	}
	c.kind = postgres
	for text != "" {
		m := libpqPair.FindStringSubmatch(text)
		if m == nil {
			return errKeywords
		}
		c.add(m[1], backslash.ReplaceAllString(m[2]+m[3], "$1"))
		text = text[len(m[0]):]
	}
	if !c.has("host hostaddr dbname database service") {
		return errNoKeywords
	}
	return nil
}

// fileKeys name the file in a connection string of Microsoft.Data.Sqlite.
const fileKeys = "datasource filename"

func (c *connection) readSemicolons(text string) error {
	c.semicolons = true
	for text != "" {
		m := semicolonPair.FindStringSubmatch(text)
		if m == nil {
			return errKeywords
		}
		c.add(m[1], strings.ReplaceAll(m[2], `""`, `"`)+strings.ReplaceAll(m[3], "''", "'")+m[4])
		text = text[len(m[0]):]
	}
	switch port := c.value("port"); {
	case c.kind != "":
	case sqliteName.MatchString(c.value(fileKeys)):
		c.kind, c.database = sqlite, c.value(fileKeys)
		c.params = slices.DeleteFunc(c.params, func(p param) bool { return among(p.key, fileKeys) })
	case port == "3306":
		c.kind = mysql
	case port == "5432", c.has("host") && c.has("username"), c.has("searchpath"):
		c.kind = postgres
	case c.has("uid"):
		c.kind = mysql
	default:
		return errWhichKind
	}
	return nil
}
