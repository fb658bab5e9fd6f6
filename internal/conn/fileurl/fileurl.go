// Package fileurl reads the path in the URL of a local file.
package fileurl

import (
	"regexp"
	"strings"
)

var slashBeforeDrive = regexp.MustCompile(`^/[A-Za-z]:[\\/]`)

// Path returns the path that follows a URL's scheme and colon. "///var/x" is /var/x, and
// "///C:/x" is C:/x. The path is taken as written, without percent-decoding.
func Path(afterScheme string) string {
	path := strings.TrimPrefix(afterScheme, "//")
	if slashBeforeDrive.MatchString(path) {
		return path[1:]
	}
	return path
}
