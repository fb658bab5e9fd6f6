// Package suggest finds the name that a user probably meant to type.
package suggest

import "strings"

// longest is the length above which a word is not treated as a mistyped name.
const longest = 40

// Nearest returns the name that is closest to word, or "" if no name is close. A name is
// close if word is a prefix of it, or if few edits turn word into it. Of equally close
// names, the first one wins.
func Nearest(word string, names []string) string {
	if word == "" || len(word) > longest {
		return ""
	}
	word = strings.ToLower(word)
	best, bestScore := "", 0
	for _, name := range names {
		edits := Distance(word, name)
		score := 2 * edits
		switch {
		case edits > 1 && strings.HasPrefix(name, word):
			score = 3 // worse than one edit, better than two
		case edits > 2 || edits == 2 && len(word) < 5 || edits >= len(word):
			continue
		}
		if best == "" || score < bestScore {
			best, bestScore = name, score
		}
	}
	return best
}

// Distance counts the insertions, deletions, replacements and swaps of adjacent bytes that
// turn a into b. For a word that is too long to be a mistyped name, it returns the length.
func Distance(a, b string) int {
	if len(a) > longest {
		return len(a)
	}
	d := make([][]int, len(a)+1)
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			if i == 0 || j == 0 {
				d[i][j] = i + j
				continue
			}
			replace := d[i-1][j-1]
			if a[i-1] != b[j-1] {
				replace++
			}
			d[i][j] = min(replace, d[i-1][j]+1, d[i][j-1]+1)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				d[i][j] = min(d[i][j], d[i-2][j-2]+1)
			}
		}
	}
	return d[len(a)][len(b)]
}
