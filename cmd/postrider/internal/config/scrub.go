package config

import (
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/postrider/postrider/internal/contract/advice"
)

// Scrubber removes known secrets from texts that others made: errors of drivers
// and of servers, log lines. It is the second fence behind [RedactURL]; a driver
// that quotes its connection string must not be the way a password gets into a
// log. Safe for concurrent use.
type Scrubber struct {
	mu      sync.RWMutex
	secrets []string
	words   []string
}

// shortest is the length below which a secret is not searched for: replacing
// every "a" of a text would hide nothing and garble everything.
const shortest = 4

// AddURL remembers the secrets in a URL, in the spellings in which they may
// come back.
func (s *Scrubber) AddURL(text string) {
	parts := strings.Split(text, ",")
	if len(parts) > 1 && strings.Count(text, "://") == 1 {
		parts = append(parts, withOneHost(text)) // its commas are between hosts or inside values
	}
	for _, part := range parts {
		u, err := url.Parse(part)
		if err != nil {
			s.addUserinfo(part)
			continue
		}
		if u.User != nil {
			password, ok := u.User.Password()
			// A user that is named like a database scheme is no token, even if the scheme is misspelt.
			if !ok && !userIsName(u.Scheme) && !userIsName(u.User.Username()) {
				password = u.User.Username()
			}
			s.Add(password)
		}
		for name, values := range u.Query() {
			for _, value := range values {
				// Masking a webhook's switch would mask every truth value in JSON output too, and
				// masking its networks would mask addresses in errors and hints.
				public := value == "true" || value == "false" || name == "allow_private"
				if IsSecretName(name) || isWebhook(u.Scheme) && !public {
					s.Add(value)
				}
			}
		}
	}
}

// hostList matches a URL up to the end of a list of hosts, and captures it up to the first.
var hostList = regexp.MustCompile(`^([^/]*//(?:[^/@]*@)?[^/?@,]*),[^/?@]*([/?]|$)`)

// withOneHost returns a URL with only the first of its hosts, which net/url can parse.
func withOneHost(text string) string { return hostList.ReplaceAllString(text, "$1$2") }

// addUserinfo finds the password of a text that does not parse as a URL, which
// is just when drivers quote it.
func (s *Scrubber) addUserinfo(text string) {
	_, rest, _ := strings.Cut(text, "://")
	if before, _, ok := strings.CutLast(rest, "@"); ok {
		_, password, _ := strings.Cut(before, ":")
		s.Add(password)
	}
}

// AddOptions remembers the values of a broker's options that may be secret.
func (s *Scrubber) AddOptions(options map[string]any) {
	for name, value := range options {
		switch v := value.(type) {
		case map[string]any:
			s.AddOptions(v)
		case string:
			if strings.Contains(v, "://") {
				s.AddURL(v)
			}
			if IsSecretName(name) {
				s.Add(v)
			}
		case int, int64, uint64, float64:
			if text, _ := textOf(v); IsSecretName(name) {
				s.Add(text)
			}
		}
	}
}

// Add remembers one secret, in the spellings in which it may come back: as it
// is, percent-encoded, and inside a quoted text.
func (s *Scrubber) Add(secret string) {
	if len(secret) < shortest {
		return
	}
	s.addSpellings(secret)
}

func (s *Scrubber) addSpellings(secret string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	quoted := strconv.Quote(secret)
	inJSON, _ := json.Marshal(secret) // a text always encodes
	for _, spelling := range []string{
		secret, url.QueryEscape(secret), strings.ReplaceAll(url.QueryEscape(secret), "+", "%20"), url.PathEscape(secret),
		url.UserPassword("", secret).String()[1:], quoted[1 : len(quoted)-1], string(inJSON[1 : len(inJSON)-1]),
	} {
		if !slices.Contains(s.secrets, spelling) {
			s.secrets = append(s.secrets, spelling)
		}
	}
	// The longest first, so that a secret within another leaves no tail of it.
	slices.SortFunc(s.secrets, func(a, b string) int { return len(b) - len(a) })
}

const jsonText = `"(?:[^"\\]|\\.)*"`

var (
	// members matches what begins a line of YAML or of indented JSON and is no foreign text: the name
	// of a member, with its value if that is a number or a name too.
	members = regexp.MustCompile(`(?m)^ *(?:- )*("(?:topic|branch|schema|destination|name|key|type|event_id|id)": ` + jsonText + `|` +
		jsonText + `: (?:-?\d[\d.]*)?|(?:topic|branch): .*|[a-z_]+:(?: |$))`)
	// topics matches a topic or a branch in a sentence, and in a line of either format of the log.
	topics = regexp.MustCompile(`(?:^|[\s("])(?:topic=|branch=|[Tt]opic(?:":|\b)|[Bb]ranch(?:":|\b))( \\?"[^"\n]*"|\\?"[^"\n]*"|\b[\w.-]+)`)
)

// ScrubValues is Scrub for YAML or indented JSON that this program made. Names and numbers stay, or a
// password that is one of them would break the document.
func (s *Scrubber) ScrubValues(text string) string { return s.besideNames(text, members, s.Scrub) }

// Scrub returns text with every known secret masked, except in the names of topics and branches, and
// in commands. A password such as "orders" is no credential there, and *** would select every topic.
func (s *Scrubber) Scrub(text string) string {
	return advice.Around(text, func(prose string) string { return s.besideNames(prose, topics, s.maskAll) }, s.Keeps)
}

// ScrubName is Scrub for a name.
func (s *Scrubber) ScrubName(name string) string {
	if !strings.ContainsAny(name, "@=") && !strings.Contains(name, "://") {
		return name
	}
	return s.maskAll(name) // it may be a connection string in the wrong place
}

// Keeps reports whether a name can be shown as it is.
func (s *Scrubber) Keeps(name string) bool { return s.ScrubName(name) == name }

// besideNames treats what the group at the end of names matches as a name, and passes the rest through scrub.
func (s *Scrubber) besideNames(text string, names *regexp.Regexp, scrub func(string) string) string {
	var out strings.Builder
	from := 0
	for _, match := range names.FindAllStringSubmatchIndex(text, -1) {
		start := match[2]
		out.WriteString(scrub(text[from:start]))
		out.WriteString(s.ScrubName(text[start:match[1]]))
		from = match[1]
	}
	out.WriteString(scrub(text[from:]))
	return out.String()
}

func (s *Scrubber) maskAll(text string) string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, secret := range s.secrets {
		text = strings.ReplaceAll(text, secret, mask)
	}
	return maskWords(text, s.words)
}
