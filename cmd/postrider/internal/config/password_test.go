package config

import (
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/conn/connstr"
)

// passwordForms have PW where a password stands unencoded and unquoted.
var passwordForms = []string{
	"postgres://app:PW@db:5432/shop?sslmode=require", "postgres://app:PW@db", "mysql2://app:PW@db/shop", "mariadb://app:PW@db:3306",
	"postgres://db/shop?user=app&password=PW", "jdbc:mysql://db:3306/shop?password=PW&user=app", "postgres://db/shop&password=PW",
	"host=db password=PW dbname=shop", "password=PW host=db", "Host=db;Username=app;Password=PW;Database=shop",
	"app:PW@tcp(db:3306)/shop", "app:PW@db/shop", "postgres:/app:PW@db/shop", "oracle://app:PW@db/shop", "sqlite://app:PW@db/shop",
	"@postgres://app:PW@db/shop",
	"nats://app:PW@a:4222", "nats://PW@a:4222?stream=s", "nats://app:PW@a,nats://app:PW@b", "nats://a?token=PW", "redis://:PW@a:6379/0",
	"amqp://app:PW@a/vhost", "https://app:PW@a/hook", "sqs://app:PW@eu-west-1", "app:PW@a:4222",
	"sql+postgres://app:PW@db/bank?apply=credit", "sql+mysql://db/bank?password=PW",
}

// A generated password consists of these words, which no message has, and of delimiters.
var (
	passwordWords      = []string{"Zq", "Xj7", "Wvkzy", "73915"}
	passwordDelimiters = strings.Split(`@|/|?|#|%|%40|:|&|=|,|;| |'|"|\|[|]|(|)|+|.|://|,nats://|@tcp(`, "|")
)

// makePassword puts a word after every delimiter that a byte chooses, unless its top bit is set.
func makePassword(choices []byte) string {
	var password strings.Builder
	for i, c := range choices {
		if i > 0 {
			password.WriteString(passwordDelimiters[int(c&0x7f)%len(passwordDelimiters)])
		}
		if c&0x80 == 0 || i == 0 && c&0x40 == 0 {
			password.WriteString(passwordWords[(int(c)/len(passwordDelimiters)+i)%len(passwordWords)])
		}
	}
	return password.String()
}

// everythingShown returns what the command may print about a URL: notes, problems, the printed
// configuration, and the parts that errors of drivers and servers quote.
func everythingShown(s Sources) string {
	var shown []string
	s.Search, s.Secrets = []string{}, new(Scrubber)
	s.Note = func(n Note) { shown = append(shown, n.Text) }
	c, err := Load(s, Known{
		Databases: []string{"postgres", "mysql", "sqlite"},
		Brokers:   []string{"nats", "redis", "amqp", "https", "sqs", "sb", "sql+postgres", "sql+mysql"},
	})
	if err != nil {
		return s.Secrets.Scrub(strings.Join(append(shown, err.Error()), "\n"))
	}
	printed, _ := c.Redacted().YAML()
	p, _ := connstr.Database(s.Database)
	if s.Broker != "" {
		p, _ = connstr.Broker(s.Broker)
	}
	scheme, rest, _ := strings.Cut(p.URL, "://")
	if at := strings.IndexAny(rest, "@/?"); at >= 0 && rest[at] == '@' {
		user, _, _ := strings.Cut(rest[:at], ":")
		if rest = rest[at+1:]; scheme != "nats" { // no error of that client has the login
			shown = append(shown, user)
		}
	}
	address, query, _ := strings.Cut(rest, "?")
	if scheme == "https" { // the webhook shows neither its path nor its query
		address, _, _ = strings.Cut(address, "/")
		query = ""
	}
	for pair := range strings.SplitSeq(query, "&") {
		name, _, _ := strings.Cut(pair, "=")
		address += " " + name
	}
	if plain, err := url.PathUnescape(address); err == nil {
		address = plain
	}
	return s.Secrets.Scrub(strings.Join(append(shown, address), "\n")) + s.Secrets.ScrubValues(string(printed))
}

func checkPassword(t *testing.T, form string, choices []byte) {
	t.Helper()
	password := makePassword(choices)
	if form == "nats://PW@a:4222?stream=s" && strings.Contains(password, ":") {
		return // the text before a colon is the name of a user
	}
	text := strings.ReplaceAll(form, "PW", password)
	var arguments Scrubber
	arguments.AddArguments([]string{text})
	for what, shown := range map[string]string{
		"--database": everythingShown(Sources{Database: text}),
		"--broker":   everythingShown(Sources{Broker: text}),
		"variable":   everythingShown(Sources{Env: []string{"DATABASE_URL=" + text}}),
		"argument":   arguments.Scrub(text),
	} {
		for _, word := range passwordWords {
			if strings.Contains(shown, word) {
				t.Errorf("%s %s shows %s:\n%.400s", what, text, word, shown)
			}
		}
	}
}

func TestNoPartOfAPasswordIsShown(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for _, form := range passwordForms {
		for range 20 {
			choices := make([]byte, 1+random.IntN(5))
			for i := range choices {
				choices[i] = byte(random.IntN(160))
			}
			checkPassword(t, form, choices)
		}
	}
}

func FuzzNoPartOfAPasswordIsShown(f *testing.F) {
	for form := range passwordForms {
		f.Add(uint8(form), []byte{0, 0, 1})     // Zq@Xj7/Wvkzy
		f.Add(uint8(form), []byte{72, 2, 8})    // 73915?Xj7=Wvkzy
		f.Add(uint8(form), []byte{0, 7, 8, 11}) // Zq&Xj7=Wvkzy 73915
	}
	f.Fuzz(func(t *testing.T, form uint8, choices []byte) {
		checkPassword(t, passwordForms[int(form)%len(passwordForms)], choices[:min(len(choices), 8)])
	})
}

func TestAServiceBusKeyIsNotShownInAnyPlace(t *testing.T) {
	t.Parallel()
	const login = ";SharedAccessKeyName=send;SharedAccessKey=Wvkzy73915+Zq="
	for _, text := range []string{"Endpoint=sb://shop.example/" + login, "sb://shop.example/" + login, "Endpoint=sb://shop.example/?queue=q" + login} {
		var arguments Scrubber
		arguments.AddArguments([]string{text})
		for _, shown := range []string{arguments.Scrub(text), everythingShown(Sources{Broker: text}), everythingShown(Sources{Database: text})} {
			if strings.Contains(shown, "Wvkzy") {
				t.Errorf("%s shows its key:\n%.400s", text, shown)
			}
		}
	}
}

func TestScrubber_ShowsACommandWithADatabasesUser(t *testing.T) {
	const hint = `run "postrider doctor --database postgres://app@db:5432/shop"`
	var s Scrubber
	s.AddArguments([]string{"--database=postgres://app@db:5432/shop", "nats://t0ken@broker", "mysql://me@corp:hunter2@db/shop"})
	if got := s.Scrub(hint); got != hint {
		t.Errorf("got %s", got)
	}
	if got := s.Scrub("nats://t0ken@broker mysql://me@corp:hunter2@db/shop"); strings.Contains(got, "t0ken") || strings.Contains(got, "hunter2") {
		t.Errorf("got %s", got)
	}
}
