// Package naming has the stored names of topics, and the names that logs show for topics and keys.
package naming

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
)

// CopyMark stands between a topic and a branch. Its control character keeps it out of the topics
// that applications write.
const CopyMark = "\x1f@"

// CopyTopic returns the topic under which a branch's copies of a topic are stored.
func CopyTopic(topic, branch string) string { return topic + CopyMark + branch }

// CutBranch undoes [CopyTopic]. For any other topic, it returns that topic and no branch.
func CutBranch(stored string) (topic, branch string) {
	topic, branch, _ = strings.CutLast(stored, CopyMark)
	if branch == "" {
		return stored, ""
	}
	return topic, branch
}

// MatchTopic reports whether a topic matches a pattern, in which * is any text,
// dots too. The text before the first asterisk must begin the topic, that after the
// last must end it, and each between must follow in order. Taking the earliest
// place for each is enough, since an asterisk takes any text.
func MatchTopic(pattern, topic string) bool {
	if !strings.Contains(pattern, "*") {
		return topic == pattern
	}
	if last := len(pattern) - 1; strings.IndexByte(pattern, '*') == last { // handlers match each event's type
		return strings.HasPrefix(topic, pattern[:last])
	}
	pieces := strings.Split(pattern, "*")
	rest, ok := strings.CutPrefix(topic, pieces[0])
	if !ok {
		return false
	}
	last := len(pieces) - 1
	for _, piece := range pieces[1:last] {
		_, after, found := strings.Cut(rest, piece)
		if !found {
			return false
		}
		rest = after
	}
	return strings.HasSuffix(rest, pieces[last])
}

// HashKey returns a key as logs show it where plain keys are not allowed: the first six
// bytes of its SHA-256 in hexadecimal, and "" for the empty key.
func HashKey(key string) string {
	if key == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:6])
}

// Plural returns a number with its noun.
func Plural[N int | int64](n N, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// EverySchema stands before the name of a topic that is paused in all schemas.
const EverySchema = "*/"

// SchemaPrefix implements SchemaPrefix.
func SchemaPrefix(schema string) string { return url.PathEscape(schema) + "/" }

// SplitTopic takes the [SchemaPrefix] off a topic.
func SplitTopic(name string) (schema, topic string) {
	escaped, topic, _ := strings.Cut(name, "/")
	schema, _ = url.PathUnescape(escaped) // "" for what SchemaPrefix has not made
	return schema, topic
}

// TopicLabel names a stored topic in a message.
func TopicLabel(stored string) string {
	switch topic, branch := CutBranch(stored); {
	case branch == "":
		return "topic " + topic
	case topic == "" || topic == EverySchema:
		return "branch " + branch
	default:
		return "branch " + branch + " of topic " + topic
	}
}

// TopicAttr names a stored topic in a log line.
func TopicAttr(stored string) slog.Attr {
	topic, branch := CutBranch(stored)
	if branch == "" {
		return slog.String("topic", topic)
	}
	return slog.Group("", "topic", topic, "branch", branch)
}

// BranchAttr is empty without a branch, and handlers then omit it.
func BranchAttr(branch string) slog.Attr {
	if branch == "" {
		return slog.Attr{}
	}
	return slog.String("branch", branch)
}
