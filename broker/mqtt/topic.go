package mqtt

import (
	"errors"
	"strings"

	"github.com/postrider/postrider/broker/internal/percent"
)

// EscapeToken implements [relay.Addresser]. It percent-encodes what MQTT forbids
// or reads in a level of a topic's name: "/", "+", "#", "%" itself, control
// characters, broken UTF-8, and a leading "$" (the server's own topics). The empty
// token becomes a single "%", which nothing else does.
func (b *Broker) EscapeToken(token string) string {
	fit := carries(token)
	return percent.Escape(token, func(at int, char string) bool {
		return strings.ContainsAny(char, "/+#%") || at == 0 && char == "$" || !fit && !carries(char)
	})
}

// UnescapeToken undoes EscapeToken, for consumers.
func UnescapeToken(token string) string { return percent.Unescape(token) }

// EscapeTopic implements [relay.TopicAddresser]: the slashes of a topic separate
// the levels of its name, so that "site/7/doors" is found by "site/+/doors".
func (b *Broker) EscapeTopic(topic string) string {
	if topic == "" {
		return b.EscapeToken(topic)
	}
	return percent.EscapeParts(topic, "/", func(level string) string {
		if level == "" { // MQTT knows empty levels, and the writer chose this one
			return ""
		}
		return b.EscapeToken(level)
	})
}

// checkTopic refuses what would end the connection or command the server.
// Templates that escape their tokens never make such a name, but for its length;
// constants of a configuration may.
func checkTopic(name string) error {
	switch {
	case name == "":
		return errors.New("topic name: empty")
	case len(name) > maxString:
		return errors.New("topic name: longer than the protocol's texts")
	case strings.ContainsAny(name, "+#"):
		return errors.New("topic name: wildcard")
	case !carries(name):
		return errors.New("topic name: control character or broken UTF-8")
	}
	switch first, _, _ := strings.Cut(name, "/"); first {
	case "$SYS", "$share", "$queue", "$CONTROL":
		return errors.New("topic name: of the server itself, where events are never published")
	}
	return nil
}
