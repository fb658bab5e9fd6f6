package relay

import (
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/mask"
	"github.com/postrider/postrider/relay/internal/naming"
)

// HashKey returns a key as logs show it where plain keys are not allowed: the first six
// bytes of its SHA-256 in hexadecimal, and "" for the empty key.
func HashKey(key string) string { return naming.HashKey(key) }

// MatchTopic reports whether a topic matches a pattern, in which * is any text,
// dots too. The text before the first asterisk must begin the topic, that after the
// last must end it, and each between must follow in order. Taking the earliest
// place for each is enough, since an asterisk takes any text.
func MatchTopic(pattern, topic string) bool { return naming.MatchTopic(pattern, topic) }

// EverySchema stands before the name of a topic that is paused in all schemas.
const EverySchema = naming.EverySchema

// SchemaPrefix is what stands before the topics of a schema: its name,
// percent-encoded, and a slash.
func SchemaPrefix(schema string) string { return naming.SchemaPrefix(schema) }

// SplitTopic takes the [SchemaPrefix] off a topic.
func SplitTopic(name string) (schema, topic string) { return naming.SplitTopic(name) }

// CopyTopic returns the topic under which a branch's copies of a topic are stored.
func CopyTopic(topic, branch string) string { return naming.CopyTopic(topic, branch) }

// CutBranch undoes [CopyTopic]. For any other topic, it returns that topic and no branch.
func CutBranch(stored string) (topic, branch string) { return naming.CutBranch(stored) }

// LongestWait is the default of [Limits].LongestWait: more than the default retry
// schedule or a destination's Retry-After ever asks an event to wait.
const LongestWait = backoff.LongestWait

// MissingBranch describes the copies that wait for a branch which no route has, with the remedies.
func MissingBranch(topic, branch string) Finding { return routing.MissingBranch(topic, branch) }

// Conceal makes the text of an error about e fit for logs and tables: it loses what
// it quotes of e's payload, header values and key, and what does not belong in a line.
// The error's hint follows as " (hint: …)" and is redacted in the same way.
// For who handles events outside of the relay: its own errors pass through the same.
func Conceal(err error, e *Event) string { return mask.Conceal(err, e) }

// CutRead takes apart the lines that a relay gave to [Leaser].Renew: the destinations that it
// cannot reach, and how it reads, as [DatabaseStatus].Read says it.
func CutRead(lines []string) (unreachable []string, read string) { return membership.CutRead(lines) }
