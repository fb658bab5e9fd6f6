package pubsub

import (
	"errors"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/postrider/postrider/broker/internal/percent"
)

// EscapeToken implements [relay.Addresser]: what a topic's name cannot hold is
// percent-encoded; the empty token is "%".
func (b *Broker) EscapeToken(token string) string { return escape(token) }

// EscapeTopic implements [relay.TopicAddresser]. Dots may stand in a name.
func (b *Broker) EscapeTopic(topic string) string { return escape(topic) }

func escape(token string) string {
	return percent.Escape(token, func(_ int, char string) bool {
		c := char[0]
		return !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte("-_.~+", c) >= 0)
	})
}

// UnescapeToken gives back what a template's token was made from. For consumers.
func UnescapeToken(token string) string {
	if token == "%" {
		return ""
	}
	plain, err := url.PathUnescape(token)
	if err != nil {
		return token // not made here
	}
	return plain
}

// topicID is the service's rule for names.
var topicID = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9._~%+-]{2,254}$`)

var errTopic = errors.New("destination: no name of a topic: 3 to 255 letters, digits and -_.~+%, beginning with a letter and not with goog")

// topic is the full name of a destination: a topic of the broker's project, or
// projects/OTHER/topics/NAME.
func (b *Broker) topic(destination string) (string, error) {
	project, id := b.cfg.project(), destination
	if rest, full := strings.CutPrefix(destination, "projects/"); full {
		var ok bool
		if project, id, ok = strings.Cut(rest, "/topics/"); !ok || !projectID.MatchString(project) {
			return "", errTopic
		}
	}
	if !topicID.MatchString(id) || strings.HasPrefix(strings.ToLower(id), "goog") {
		return "", errTopic
	}
	return "projects/" + project + "/topics/" + id, nil
}

// maxChecked bounds the topics that are remembered for Check: there may be one for
// each key.
const maxChecked = 50

// topics are those that were published to.
type topics struct {
	mu    sync.Mutex
	names []string
}

func (t *topics) add(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.names) < maxChecked && !slices.Contains(t.names, name) {
		t.names = append(t.names, name)
	}
}

func (t *topics) all() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clip(t.names)
}
