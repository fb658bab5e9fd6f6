package connstr

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"unicode"

	"github.com/postrider/postrider/internal/text/input"
)

// encodingHint follows errors that an unencoded password can cause.
const encodingHint = "percent-encode special characters in a password: @ as %40, / as %2F, ? as %3F, # as %23, & as %26, % as %25"

var errAddress = errors.New("the host or the port is malformed (write USER:PASSWORD@HOST:PORT, and " + encodingHint + ")")

// doubtNote is the note for a URL with two possible readings.
const doubtNote = "the URL has an @ after its host, so the text before that @ is hidden in messages (write the @ as %40, and " + encodingHint + ")"

// pathNote is the note for a broker's URL whose last @ may belong to the path.
const pathNote = "the URL has two readings, and the host is taken from after the last @ (write an @ in the path as %40, and " + encodingHint + ")"

// wrapper matches what is copied along with a URL from an .env file or a provider's console.
var wrapper = regexp.MustCompile(`^(?:(?:export\s+)?(?:[A-Z0-9_]*(?:URL|URI|DSN)|(?i:\w*connection_?str\w*))\s*=|(?:psql|mongosh)\s)`)

// unwrap returns the connection string in a pasted text.
func unwrap(text string) string {
	text = input.Clean(text)
	return input.Clean(text[len(wrapper.FindString(text)):])
}

// login is the decoded user information of a URL.
type login struct {
	user, password string
	hasPassword    bool
}

// String returns the login as it stands before the host, with its @.
func (l login) String() string {
	switch {
	case l.hasPassword:
		return escape(l.user, "") + ":" + escape(l.password, "") + "@"
	case l.user != "":
		return escape(l.user, "") + "@"
	}
	return ""
}

// address is what follows "://" in a URL. Only the login is decoded.
type address struct {
	login
	hosts, path, query string
	// doubtful says that a later @ could also be the end of the login.
	doubtful bool
	// atInPath says that an earlier @ could be the end of the login, if a path could have an @.
	atInPath bool
}

// atRule says where the path of a kind of URL may have an @.
type atRule int

const (
	atNowhere  atRule = iota // message brokers
	atInName                 // databases
	atAnywhere               // webhooks
)

const hostPattern = `(?:\[[\w:.%-]+\]|[^:@/?#\[\],\s()=&;]*)(?::\d{0,5})?`

var (
	hostList = regexp.MustCompile(`^` + hostPattern + `(?:,\s*` + hostPattern + `)*$`)
	pairName = regexp.MustCompile(`^[\w.-]+(?:\[[\w.]+\])?=`)
	// atHostPort matches an @ before a host with a port.
	atHostPort = regexp.MustCompile(`@[^@/]+:\d+(?:[/?,]|$)`)
	// usualAt matches the parameters whose values often have an @.
	usualAt = regexp.MustCompile(`(?i)^(?:user|username|application_?name|options|proxy|client_id|host|socket|\w+_file|ssl[\w-]+)=`)
)

// splitAddress finds the @ that ends the login, although the password may have unencoded
// delimiters. It takes the first reading that leaves a well-formed rest.
func splitAddress(text string, rule atRule) (address, error) {
	atInPath := false
	for start := 0; ; {
		a := address{atInPath: atInPath}
		if start > 0 {
			user, password, hasPassword := strings.Cut(text[:start-1], ":")
			a.login = login{unescape(user), unescape(password), hasPassword}
		}
		rest := text[start:]
		a.hosts, a.query, _ = strings.Cut(rest, "?")
		if slash := strings.IndexByte(a.hosts, '/'); slash >= 0 {
			a.hosts, a.path = a.hosts[:slash], a.hosts[slash:]
		}
		next := strings.IndexByte(rest, '@')
		if hostList.MatchString(a.hosts) && (next < 0 || a.explainsAts(rule)) {
			a.hosts = strings.Join(strings.Fields(a.hosts), "")
			// Only brokers take a token, which is a secret without a colon before it.
			a.doubtful = a.doubtful && (rule == atNowhere || strings.Contains(text[:strings.LastIndexByte(text, '@')], ":"))
			return a, nil
		}
		if next < 0 {
			return address{}, errAddress
		}
		atInPath = atInPath || rule == atNowhere && strings.Contains(a.path, "@") && hostList.MatchString(a.hosts) &&
			(start > 0 || strings.Contains(a.hosts, ":"))
		start += next + 1
	}
}

// explainsAts reports whether each @ in the path and the query can belong there. It marks the
// address as doubtful if such an @ is unusual.
func (a *address) explainsAts(rule atRule) bool {
	if _, after, found := strings.Cut(a.path, "@"); found {
		if rule == atNowhere || rule == atInName && strings.ContainsAny(after, "/:@") {
			return false
		}
		a.doubtful = true
	}
	wellFormed, mayEndLogin := true, false
	for _, pair := range pairs(a.query) {
		if name, _, found := strings.Cut(pair, "="); found && isPasswordName(name) {
			a.doubtful = a.doubtful || mayEndLogin
			return true // every later @ may be part of this password
		}
		wellFormed = wellFormed && pairName.MatchString(pair)
		a.doubtful = a.doubtful || strings.Contains(pair, "@") && !usualAt.MatchString(pair)
		mayEndLogin = mayEndLogin || rule == atInName && a.path == "" && strings.Contains(pair, "@") ||
			atHostPort.MatchString(pair) && !strings.HasPrefix(pair, "proxy=")
	}
	// libpq reads everything before the first @ as the login unless a slash comes first.
	explained := rule == atAnywhere || wellFormed && (rule != atInName || a.path != "" || !a.doubtful)
	// An @ in a usual place does not change the reading, but it can still be a password's end.
	a.doubtful = a.doubtful || mayEndLogin
	return explained
}

// doubtfulWords returns the words that are part of the password if the last @ ends the login.
func doubtfulWords(text string) []string {
	text = text[:strings.LastIndexByte(text, '@')]
	if _, password, found := strings.Cut(text, ":"); found {
		text = password
	}
	return words(text)
}

// words returns the runs of letters and digits in a text, before and after decoding.
func words(text string) []string {
	return strings.FieldsFunc(text+" "+unescape(text), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
}

func pairs(query string) []string {
	return strings.FieldsFunc(query, func(r rune) bool { return r == '&' })
}

// isPasswordName reports whether a parameter of this name holds a password or a token.
func isPasswordName(name string) bool {
	switch key := keyOf(name); key {
	case "pwd", "pass", "passwd", "psw", "token", "secret":
		return true
	default:
		return strings.HasSuffix(key, "password")
	}
}

// keyOf makes the spellings of a name comparable: sslMode, ssl-mode, ssl_mode, SSL Mode.
func keyOf(name string) string {
	return strings.NewReplacer("-", "", "_", "", " ", "").Replace(strings.ToLower(name))
}

// unescape decodes percent-encoding. A text that is not validly encoded was not encoded at
// all, so it is taken literally.
func unescape(text string) string {
	plain, err := url.PathUnescape(text)
	if err != nil || strings.ContainsRune(plain, 0) {
		return text
	}
	return plain
}

// escape percent-encodes all bytes except unreserved ones and those in keep. The escaping
// functions of net/url leave + or = in place, which pgx and net/url read differently.
func escape(text, keep string) string {
	var out strings.Builder
	for _, c := range []byte(text) {
		if 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte("-._~"+keep, c) >= 0 {
			out.WriteByte(c)
		} else {
			fmt.Fprintf(&out, "%%%02X", c)
		}
	}
	return out.String()
}

// among reports whether a space-separated list has the word.
func among(word, list string) bool {
	return word != "" && !strings.Contains(word, " ") && strings.Contains(" "+list+" ", " "+word+" ")
}
