package existing

import (
	"regexp"
	"slices"
	"strings"
)

// words is a name split into lower-case words, or a vocabulary of such words.
type words []string

// names makes a vocabulary. An entry with underscores is a whole name without them.
func names(list string) words {
	all := strings.Fields(list)
	for i := range all {
		all[i] = plain(all[i])
	}
	return all
}

var wordPattern = regexp.MustCompile(`[A-Z]+[a-z]*|[a-z]+|[0-9]+`)

// split finds the words of ProcessedOnUtc, processed_on_utc and processedonutc.
func split(name string) (out words) {
	for _, word := range wordPattern.FindAllString(name, -1) {
		word = strings.ToLower(word)
		if parts := segment(word, 4); parts != nil {
			out = append(out, parts...)
		} else {
			out = append(out, word)
		}
	}
	return out
}

// segment divides a word into at most n words of the dictionary, or returns nil.
func segment(word string, n int) words {
	if slices.Contains(dictionary, word) {
		return words{word}
	}
	for cut := len(word) - 2; cut >= 2 && n > 1; cut-- {
		if slices.Contains(dictionary, word[:cut]) {
			if rest := segment(word[cut:], n-1); rest != nil {
				return append(words{word[:cut]}, rest...)
			}
		}
	}
	return nil
}

// has reports whether any word is in one of the vocabularies.
func (w words) has(vocabularies ...words) bool {
	return len(w.without(vocabularies...)) < len(w)
}

// only reports whether there are words, and all are in the vocabularies.
func (w words) only(vocabularies ...words) bool {
	return len(w) > 0 && len(w.without(vocabularies...)) == 0
}

func (w words) without(vocabularies ...words) words {
	return slices.DeleteFunc(slices.Clone(w), func(word string) bool {
		return slices.ContainsFunc(vocabularies, func(v words) bool { return slices.Contains(v, word) })
	})
}
