package config

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file has the part of the Scrubber for connection strings that are malformed or that
// stand in the wrong place.

var passwordPatterns = []*regexp.Regexp{
	regexp.MustCompile(`(?s)://[^:]*(:.+@)`),
	regexp.MustCompile(`(?s)://([^:/]+@)`), // a token
	regexp.MustCompile(`(?s)^[^:]*(:.+@)(?:tcp|unix|/|[\w.-]+[:/])`),
	regexp.MustCompile(`(?is)(?:password|pwd|token|secret|accesskey|accesssignature)\s*(=.+)`),
}

// passwordIn returns the part of a connection string that may be its password, or "". The part
// includes the delimiters around it, which makes even a short password safe to search for.
func passwordIn(text string) string {
	start, end := len(text), 0
	for _, pattern := range passwordPatterns {
		if m := pattern.FindStringSubmatchIndex(text); m != nil {
			start, end = min(start, m[2]), max(end, m[3])
		}
	}
	return text[min(start, end):end]
}

// loneUser captures the scheme of a URL, and a user who has no password. A database's user is no token.
var loneUser = regexp.MustCompile(`([a-z+]+)://([\w.-]+@)`)

// AddArguments remembers the passwords in the arguments of a command. An error about an
// argument or a flag quotes it, and that may be a connection string in the wrong place.
func (s *Scrubber) AddArguments(args []string) {
	for _, arg := range args {
		if m := loneUser.FindStringSubmatch(arg); m != nil && userIsName(m[1]) && strings.Count(arg, "@") == 1 {
			arg = strings.Replace(arg, m[2], "", 1)
		}
		if password := passwordIn(arg); password != "" {
			s.addSpellings(password)
		}
	}
}

// addWords remembers possible pieces of a password. They may be very short, so they are masked
// only where they stand as whole words.
func (s *Scrubber) addWords(words []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, word := range words {
		if !slices.Contains(s.words, word) {
			s.words = append(s.words, word)
		}
	}
}

func maskWords(text string, words []string) string {
	if len(words) == 0 {
		return text
	}
	separates := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	var out strings.Builder
	for text != "" {
		end := strings.IndexFunc(text, separates)
		switch {
		case end < 0:
			end = len(text)
		case end == 0:
			_, end = utf8.DecodeRuneInString(text)
		}
		if slices.Contains(words, text[:end]) {
			out.WriteString(mask)
		} else {
			out.WriteString(text[:end])
		}
		text = text[end:]
	}
	return out.String()
}
