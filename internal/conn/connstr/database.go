package connstr

import (
	"errors"
	"regexp"
	"strings"
)

// The kinds of database, named by the scheme of their URLs.
const (
	postgres = "postgres"
	mysql    = "mysql"
	sqlite   = "sqlite"
)

// kinds maps the schemes of other clients to the kind of database.
var kinds = map[string]string{
	"postgres": postgres, "postgresql": postgres, "pgsql": postgres, "pg": postgres, "psql": postgres,
	"postgis": postgres, "pgx": postgres, "pgx5": postgres, "pdo-pgsql": postgres, "timescale": postgres, "ecto": postgres,
	"mysql": mysql, "mysql2": mysql, "mariadb": mysql, "trilogy": mysql, "mysqli": mysql, "pdo-mysql": mysql, "mysqlgis": mysql,
	"sqlite": sqlite, "sqlite3": sqlite, "file": sqlite, "pdo-sqlite": sqlite, "spatialite": sqlite,
}

var (
	errNoURL    = errors.New("not a URL (write postgres://USER:PASSWORD@HOST:PORT/DATABASE, mysql://USER:PASSWORD@HOST:PORT/DATABASE, mongodb://HOST/DATABASE or sqlite:FILE)")
	errControl  = errors.New("has a line break or another control character (write it on one line)")
	errPair     = errors.New("a parameter is not NAME=VALUE (" + encodingHint + ")")
	errPath     = errors.New("the name of the database is followed by other text (put ? before the first parameter and & before the others)")
	schemeStart = regexp.MustCompile(`(?i)^(jdbc:(?:aws-wrapper:)?|r2dbc:)?([a-z][a-z0-9.-]*)(\+[\w+.-]+)?:`)
	control     = regexp.MustCompile(`[\x00-\x1f\x7f]`)
	// strayText matches what follows the name of a database where a ? is missing.
	strayText = regexp.MustCompile(`\s|[&;].*=`)
	// shortJDBC matches the rest of jdbc:postgresql:DATABASE.
	shortJDBC = regexp.MustCompile(`^[\w-]+(?:\?|$)`)
)

// Database parses the connection string of a database. A URL with an unknown scheme is
// returned as it is, so that the caller can say which schemes it supports.
func Database(text string) (Parsed, error) { return parseDatabase(text, "") }

// parseDatabase leaves the parameters in the list own to the caller.
func parseDatabase(text, own string) (Parsed, error) {
	text = unwrap(text)
	c := &connection{own: own}
	var err error
	switch m := schemeStart.FindStringSubmatch(text); {
	case strings.ContainsRune(text, 0):
		err = errControl
	case keywordStart.MatchString(text):
		err = c.readKeywords(text)
	case control.MatchString(text):
		err = errControl
	case isGoDSN(text, m):
		err = c.readGoDSN(text)
	case m != nil && kinds[strings.ToLower(m[2])] != "":
		c.scheme, c.driver = strings.ToLower(m[2]), strings.ToLower(m[3])
		c.kind, c.jdbc = kinds[c.scheme], m[1] != ""
		err = c.readURL(text[len(m[0]):])
	case m != nil && strings.HasPrefix(text[len(m[0]):], "//"):
		return Parsed{URL: text[len(m[1]):], Redacted: m[2] + m[3] + "://" + mask}, nil
	case sqliteName.MatchString(text):
		c.kind = sqlite
		err = c.readURL(text)
	default:
		err = errNoURL
	}
	if err != nil {
		return Parsed{}, err
	}
	return c.translate()
}

// readURL reads what follows the scheme.
func (c *connection) readURL(text string) error {
	rest, hasHost := strings.CutPrefix(text, "//")
	switch {
	case c.kind == sqlite:
		return c.readSQLite(text)
	case hasHost:
	case keywordStart.MatchString(text): // PHP's PDO: pgsql:host=db;dbname=shop
		return c.readSemicolons(text)
	case c.jdbc && c.kind == postgres && shortJDBC.MatchString(text):
		rest = "localhost/" + text
	default:
		return errNoURL
	}
	if m := goDSN.FindStringSubmatch(rest); c.kind == mysql && m != nil && (m[2] != "" || m[3] != "" && !strings.Contains(m[5], "@")) { // golang-migrate
		err := c.readGoDSN(rest)
		c.user, c.password = unescape(c.user), unescape(c.password)
		return err
	}
	a, err := splitAddress(rest, atInName)
	if err != nil {
		return err
	}
	if strayText.MatchString(a.path) {
		return errPath
	}
	if c.doubtful = a.doubtful; a.doubtful {
		c.Fragments, c.Notes = doubtfulWords(rest), []string{doubtNote}
	}
	c.login, c.hosts, c.database = a.login, a.hosts, unescape(strings.TrimPrefix(a.path, "/"))
	return c.readQuery(a.query)
}

func (c *connection) readQuery(query string) error {
	for _, pair := range pairs(query) {
		name, value, found := strings.Cut(pair, "=")
		if !found && c.kind != sqlite || name == "" {
			return errPair
		}
		// libpq takes + literally. Most other clients take it as a space.
		form := c.kind == mysql || among(name, c.own+" "+loginNames) || name == "options" && (c.jdbc || c.driver != "")
		if form && !isPasswordName(name) {
			value = strings.ReplaceAll(value, "+", " ")
		}
		c.add(unescape(name), unescape(value))
	}
	return nil
}

// goDSN matches the data source name of go-sql-driver/mysql: user:password@tcp(host)/database.
var goDSN = regexp.MustCompile(`^(?:(.*)@)?(?:(tcp[46]?|unix)?\(([^()]*)\)|tcp)?/([^/?@]*)(?:\?(.*))?$`)

// isGoDSN tells a data source name from a URL and from a path. scheme is the match of
// schemeStart, which the user and its colon also match.
func isGoDSN(text string, scheme []string) bool {
	if scheme != nil && kinds[strings.ToLower(scheme[2])] != "" {
		if kinds[strings.ToLower(scheme[2])] == sqlite || strings.HasPrefix(text[len(scheme[0]):], "//") {
			return false
		}
	}
	m := goDSN.FindStringSubmatch(text)
	return m != nil && (m[2] != "" || m[1] != "" && !strings.Contains(text, "://"))
}

// readGoDSN takes the password literally, as the driver does.
func (c *connection) readGoDSN(text string) error {
	m := goDSN.FindStringSubmatch(text)
	c.kind, c.database, c.hosts = mysql, unescape(m[4]), "127.0.0.1"
	c.user, c.password, c.hasPassword = strings.Cut(m[1], ":")
	switch {
	case m[2] == "unix":
		c.hosts = "localhost"
		c.add("socket", m[3])
	case !hostList.MatchString(m[3]):
		return errAddress
	case m[3] != "":
		c.hosts = strings.Join(strings.Fields(m[3]), "")
	}
	return c.readQuery(m[5])
}
