package consume

import (
	"regexp"
	"strings"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/wire"
)

// RowEventID returns the event id that a consumer's outbox has for the event with an original id.
func RowEventID(id string) outbox.ID { return eventID(id) }

// derivedSource matches the source of a plain message, which ends in the digest of its content.
var derivedSource = regexp.MustCompile(digestMark + `[0-9a-f]{32}$`)

func withoutDigest(source string) string { return derivedSource.ReplaceAllString(source, "") }

// NamesProducer reports whether a recorded source came with the message. Some formats have none.
func NamesProducer(source string) bool {
	return source != "" && source != unknownSource && !derivedSource.MatchString(source)
}

// substituteMark ends the inbox entry of a message whose id comes from its position or from id_from.
const substituteMark = " substitute id"

// IsSubstitute reports whether an inbox entry of "postrider consume" may lack the id that the producer knows.
func IsSubstitute(entry string) bool { return strings.HasSuffix(entry, substituteMark) }

// ParseInboxID returns the source and the original id of the event that an inbox entry of
// "postrider consume" stands for. The source is "" if the entry names none.
func ParseInboxID(entry string) (source, id string) {
	entry = strings.TrimSuffix(entry, substituteMark)
	entry, _, _ = strings.CutLast(entry, " generation ")
	source, id, qualified := strings.Cut(entry, " ")
	if !qualified {
		return "", wire.DecodeValue(entry)
	}
	return wire.DecodeValue(source), wire.DecodeValue(id)
}
