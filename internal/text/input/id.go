package input

import (
	"regexp"
	"strings"

	"github.com/postrider/postrider/outbox"
)

// UUID parses an event id in either letter case, with or without hyphens, braces or "urn:uuid:".
func UUID(text string) (outbox.ID, error) {
	s := strings.TrimPrefix(strings.ToLower(Clean(text)), "urn:uuid:")
	if len(s) > 2 && s[0] == '{' && s[len(s)-1] == '}' {
		s = s[1 : len(s)-1]
	}
	if len(s) == 32 {
		s = s[:8] + "-" + s[8:12] + "-" + s[12:16] + "-" + s[16:20] + "-" + s[20:]
	}
	return outbox.ParseID(s)
}

// ShortID is the start or the end of an event's id. The web page shows the end.
type ShortID struct {
	part       string
	start, end bool
}

var (
	uuidPart = regexp.MustCompile(`^[0-9a-fA-F][0-9a-fA-F-]{7,34}$`)
	digits   = regexp.MustCompile(`^\d+$`)
	keyHash  = regexp.MustCompile(`^[0-9a-f]{12}$`)
)

// ParseShortID parses "…END", "START…", or at least 8 characters from either end of a UUID.
// Three dots may stand for the ellipsis. A whole UUID and a row number are not short ids.
func ParseShortID(text string) (ShortID, bool) {
	text = Clean(text)
	for _, ellipsis := range []string{"…", "..."} {
		if part, ok := strings.CutPrefix(text, ellipsis); ok {
			return ShortID{part: part, end: true}, part != ""
		}
		if part, ok := strings.CutSuffix(text, ellipsis); ok {
			return ShortID{part: part, start: true}, part != ""
		}
	}
	_, err := UUID(text)
	return ShortID{part: text, start: true, end: true}, err != nil && uuidPart.MatchString(text) && !digits.MatchString(text)
}

// Matches reports whether s is a shortened form of id. Letter case counts unless id is a UUID.
func (s ShortID) Matches(id string) bool {
	part := s.part
	if _, err := outbox.ParseID(id); err == nil {
		id, part = strings.ToLower(id), strings.ToLower(part)
	}
	return s.start && strings.HasPrefix(id, part) || s.end && strings.HasSuffix(id, part)
}

// KeyHash returns text as naming.HashKey prints it, and whether it has the form of such a hash.
func KeyHash(text string) (string, bool) {
	hash := strings.ToLower(Clean(text))
	return hash, keyHash.MatchString(hash)
}
