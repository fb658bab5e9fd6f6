package sqlitefile

import (
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
)

// DataSource returns the name under which modernc.org/sqlite opens a file. It has the caller's
// settings, and those that each of Postrider's connections needs:
//
//   - _txlock=immediate: a transaction that reads first and then writes could fail without
//     waiting for the lock
//   - temp_store(MEMORY): a container with a read-only root has no folder for temporary files
func DataSource(file string, settings url.Values) string {
	query := url.Values{"_txlock": {"immediate"}}
	maps.Copy(query, settings)
	query["_pragma"] = append(slices.Clone(settings["_pragma"]), "temp_store(MEMORY)")

	path := filepath.ToSlash(file)
	if len(path) > 1 && path[1] == ':' {
		path = "/" + path // file:/C:/… is what SQLite reads as a drive
	}
	escaped := (&url.URL{Path: path}).EscapedPath()
	return "file:" + strings.TrimPrefix(escaped, "./") + "?" + query.Encode()
}
