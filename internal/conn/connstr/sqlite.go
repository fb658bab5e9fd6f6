package connstr

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

var (
	// sqliteName matches the path of a file that its extension marks as a SQLite database.
	sqliteName = regexp.MustCompile(`(?i)^(?:[a-z]:[\\/])?[^:@=?]+\.(?:db|db3|sqlite|sqlite3)$`)
	// sqliteLogin matches a URL with a password, which no path begins with.
	sqliteLogin = regexp.MustCompile(`^//[^/]*:[^/\\].*@`)
	// sqliteOptions matches options that follow the name of a file, as in app.db;Cache=Shared.
	sqliteOptions = regexp.MustCompile(`;[\w ]+=[^/]*$`)
	windowsPath   = regexp.MustCompile(`^/[A-Za-z]:[\\/]`)

	errMemory    = errors.New("not the URL of a SQLite file: a database in memory cannot be shared (write sqlite:FILE)")
	errEncrypted = errors.New("SQLite takes no password, and encrypted files are not supported (write sqlite:FILE)")
)

// readSQLite reads what follows the scheme of a SQLite URL.
func (c *connection) readSQLite(text string) error {
	if sqliteLogin.MatchString(text) {
		return errEncrypted
	}
	native := c.scheme == sqlite && c.driver == "" && !c.jdbc
	if whole := strings.TrimPrefix(text, "//"); native && c.own == "" && strings.Contains(whole, "?") && exists(whole) {
		c.database = whole
		c.note("a file exists whose name includes the text from the ? on, so that file is used (rename it and correct the URL)")
		return nil
	}
	path, query, _ := strings.Cut(text, "?")
	if at := sqliteOptions.FindStringIndex(path); at != nil && !exists(strings.TrimPrefix(strings.TrimPrefix(path, "file:"), "//")) {
		path, query = path[:at[0]], strings.ReplaceAll(path[at[0]:], ";", "&")+"&"+query
	}
	if uri, ok := strings.CutPrefix(path, "file:"); ok && !exists(path) || c.scheme == "file" {
		path = unescape(strings.Replace(uri, "//localhost/", "///", 1))
	}
	path, slashes := strings.CutPrefix(path, "//")
	switch {
	case !slashes || !strings.HasPrefix(path, "/"):
	case strings.HasPrefix(path, "//"), windowsPath.MatchString(path), c.driver != "", path == "/:memory:":
		path = path[1:] // as SQLAlchemy reads it
	case c.scheme != "file":
		path = c.threeSlashes(path)
	}
	c.database = path
	return c.readQuery(query)
}

// threeSlashes decides what sqlite:///PATH means. Postrider and Rails read an absolute path,
// and SQLAlchemy reads a relative one. The absolute path wins unless there is no such file
// and the working directory has the file, or has a directory for it that the root lacks.
// A path that begins with "./" is relative too. So sqlite:///app.db names a file in the root directory if
// no app.db exists yet.
func (c *connection) threeSlashes(absolute string) string {
	relative := absolute[1:]
	switch {
	case exists(absolute):
	case exists(relative), strings.HasPrefix(relative, "./"), !exists(filepath.Dir(absolute)) && exists(filepath.Dir(relative)):
		c.note("sqlite:///PATH is read as relative to the working directory, because the absolute path does not exist (write sqlite:PATH to say so)")
		return relative
	case !strings.Contains(relative, "/"):
		c.note("sqlite:///FILE names a file in the root directory (write sqlite:FILE for the working directory)")
	}
	return absolute
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// takeSQLite handles a parameter of a SQLite URL. Postrider sets the pragmas that it needs.
func (c *connection) takeSQLite(p param) error {
	switch {
	case p.key == "mode" && strings.EqualFold(p.value, "memory"), p.key == "vfs" && p.value == "memdb":
		return errMemory
	case isPasswordName(p.name), among(p.key, "key pragmakey hexkey authpass"):
		return errEncrypted
	}
	c.ignore(p)
	return nil
}

func (c *connection) sqliteURL() (string, error) {
	if c.database == ":memory:" {
		return "", errMemory
	}
	if strings.HasPrefix(c.database, "//") { // the readers of sqlite: URLs drop two leading slashes
		return "sqlite:/" + strings.TrimLeft(c.database, "/"), nil
	}
	return "sqlite:" + c.database, nil
}
