package mask

import (
	"slices"
	"strings"
)

var (
	// commonWords are frequent in error messages. Words of one or two letters need no entry.
	commonWords = strings.Fields(`access all allowed and any are bad batch been body broker but bytes call can cannot
		client closed code connection content could create data default denied destination does empty error event
		exist failed false field for format found from has have header http internal invalid json key large later limit make
		many max message missing must name new nil none not null off one only open partition payload producer publish
		queue raise read record refused rejected request required response retry send server service set size status
		stream subject such takes text than that the this time timeout too topic true try type unavailable unknown
		use user valid value version was when will with without write yes`)
	shortWords = strings.Fields("a an as at be by do id if in is it no of on or s so t to up")
	// citingLabels announce that a value follows.
	citingLabels = strings.Fields("key header value payload body subject destination topic queue stream")
	// connectives continue a sentence after a label, as in "the key is too long".
	connectives = strings.Fields("and are can cannot does for from has in is must of on or takes that to was will with")
)

// isOrdinary reports whether a value is likely to be in an error message by chance. That is a common word,
// or a value of up to two letters or three digits. So "eu" stays in "no server in eu", but is masked
// in "header: eu".
func isOrdinary(value string) bool {
	if len(value) >= commonBytes { // longer than every common word
		return false
	}
	value = strings.ToLower(value)
	return len(value) <= 2 && strings.Trim(value, "abcdefghijklmnopqrstuvwxyz") == "" ||
		len(value) <= 3 && strings.Trim(value, "0123456789") == "" ||
		slices.Contains(commonWords, value)
}

// isProse reports whether a word of a text may be the text's own. In capitals, it is more likely a code.
func isProse(word string) bool {
	lower := strings.ToLower(word)
	return (slices.Contains(commonWords, lower) || slices.Contains(shortWords, lower)) && (len(word) > 3 || word != strings.ToUpper(word))
}

// cites reports whether a value between two texts is quoted, labelled or part of an address.
func cites(before string, v needle, after string) bool {
	if before == "" && after == "" {
		return true
	}
	// A compound such as orders-1-eu is cited or not as a whole.
	inCompound := func(r rune) bool { return strings.ContainsRune("-_", r) || r < 0x80 && inWord(byte(r)) }
	left, right := strings.TrimRightFunc(before, inCompound), strings.TrimLeftFunc(after, inCompound)
	return delimits(byteAt(left, len(left)-1), byteAt(left, len(left)-2)) ||
		delimits(byteAt(right, 0), byteAt(right, 1)) ||
		labelled(left, v)
}

// byteAt returns a space outside of the text.
func byteAt(text string, i int) byte {
	if i < 0 || i >= len(text) {
		return ' '
	}
	return text[i]
}

// delimits reports whether the byte next to a word sets it off from prose. beyond is the byte
// on the far side of next.
func delimits(next, beyond byte) bool {
	switch next {
	case '"', '`', '(', ')', '[', ']', '{', '}', '<', '>', '=', '/', '\\':
		return true
	case '\'':
		return !inWord(beyond) // not the apostrophe of "can't"
	case '.', ':', ',', '@':
		return inWord(beyond) // it joins tokens and ends no clause
	}
	return false
}

// labelled reports whether a text ends in a label for the value, such as "key ", "key: " or
// the name of the value's header.
func labelled(before string, v needle) bool {
	before = strings.TrimRight(before, " ")
	if strings.HasSuffix(before, "=") {
		return true
	}
	before, colon := strings.CutSuffix(before, ":")
	before = strings.TrimRight(before, `"'\`)
	start := strings.LastIndexAny(before, " \t\n\"'([{,") + 1
	label := strings.ToLower(before[start:])
	if label == "" || !slices.Contains(citingLabels, label) && !strings.EqualFold(label, v.label) {
		return false
	}
	if colon || !slices.Contains(connectives, v.text) {
		return true
	}
	before = strings.TrimRight(before[:start], " ")
	previous := strings.ToLower(before[strings.LastIndexByte(before, ' ')+1:])
	return !slices.Contains([]string{"a", "an", "the", "this", "its"}, previous)
}
