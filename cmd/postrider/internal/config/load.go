package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/text/input"
)

// Sources are the layers of a configuration. A flag wins over the environment,
// the environment over the file.
type Sources struct {
	// File is the value of --config.
	File string
	// Database and Broker are the values of --database and --broker.
	Database, Broker string
	// Schema, Table and Prefix are flags for the names of the only database.
	Schema, Table, Prefix string
	// OfApplication says that a library has passed its application's database and names. A file
	// with several databases then keeps its URLs, and has those names as its defaults.
	OfApplication bool
	// BrokerOptional accepts routes without a broker, as in the file of a library's relay.
	BrokerOptional bool
	// Consumer narrows the configuration to the consumer of this name. Only, the value of
	// --only, then names its database.
	Consumer, Only string
	// ConsumerFlags applies the flags of "postrider consume". With it, an empty Consumer
	// selects the only one. May be nil.
	ConsumerFlags func(*Consumer)
	// Env is the environment, as os.Environ has it.
	Env []string
	// Ambient says when DATABASE_URL or libpq's variables may supply the database.
	Ambient Ambient
	// Search are the files looked for when neither File nor POSTRIDER_CONFIG
	// names one. Default: searchPath.
	Search []string
	// Note is told what was assumed or ignored, also if Load fails. May be nil.
	Note func(Note)
	// Secrets is told the passwords in all URLs, also if Load fails. May be nil.
	Secrets *Scrubber
	// Read is set to the file that was read, if it is YAML. May be nil.
	Read *File
}

// searchPath is where a configuration is looked for.
var searchPath = []string{"postrider.yaml", "postrider.yml", "/etc/postrider/postrider.yaml", "/etc/postrider/postrider.yml"}

// Load reads all layers and checks them as a whole. The error is a *Problems,
// or says that the file cannot be read.
func Load(s Sources, known Known) (*Config, error) {
	lookup := LookupIn(s.Env)
	name, text, err := s.read(lookup)
	if err != nil {
		return nil, err
	}
	s.warnOfVariables(text)
	problems := &Problems{Source: name}
	if name == os.DevNull { // it stands for no file
		problems.Source = ""
	}
	tree, err := parseYAML(text)
	if err != nil {
		problems.add("", "%.300s%s", yamlProblem(err), pasteHint(text))
		return nil, problems
	}
	s.Read.describe(name, text, tree)
	mergeFields(variableTree(s.Env), tree, "", problems)
	expand(tree, "", lookup, problems)
	s.warnOfUnquotedNames(tree)
	c := new(Config)
	decode(tree, reflect.ValueOf(c).Elem(), "", problems)
	c.overlay(s, known, lookup, problems)
	selected := c.selectConsumer(s, problems)
	c.readURLs(s, problems)
	c.brokerOptional = s.BrokerOptional
	c.check(known, problems)
	if err := problems.Err(); err != nil {
		return nil, err
	}
	if c.Relay.PublishTimeout == Duration(5*time.Second) && !c.mayHaveWebhook() {
		c.Relay.publishTimeoutSet = false // the default means the same either way
	}
	if selected != nil {
		secret, _ := lookup(secretVariable)
		if err := c.narrowTo(*selected, s.Only, input.Clean(secret)); err != nil {
			return nil, fmt.Errorf("consumer %q: %w", selected.Name, err)
		}
	}
	return c, nil
}

// read finds the file and returns its name and text. No file at all is an empty
// configuration: flags suffice.
func (s Sources) read(lookup func(string) (string, bool)) (name string, text []byte, err error) {
	named := s.File
	if named == "" {
		named, _ = lookup("POSTRIDER_CONFIG")
		named = input.Unquote(named)
	}
	if err := CheckFileName(named); err != nil {
		return "", nil, err
	}
	if named = strings.TrimSuffix(named, "\r"); named != "" {
		text, err = input.ReadFile(named)
		return named, text, err
	}
	search := s.Search
	if search == nil {
		search = searchPath
	}
	for _, name := range search {
		text, err := input.ReadFile(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if stem, ok := strings.CutSuffix(name, ".yaml"); ok {
			if _, err := os.Stat(stem + ".yml"); err == nil {
				s.note(Note{Warning: true, Text: stem + ".yml is ignored, because " + name + " exists too"})
			}
		}
		return name, text, err
	}
	return "", nil, nil
}

// CheckFileName refuses a URL as the name of the configuration file, without quoting it.
func CheckFileName(name string) error {
	if IsConnectionString(name) {
		return errors.New("--config or POSTRIDER_CONFIG is a URL, not the name of a file (use --database or --broker)")
	}
	return nil
}

// variableTree puts POSTRIDER_RELAY__LEASE at the path relay, lease. A variable
// without the double underscore is no path; some of them have a meaning of their
// own, and a cluster makes others (POSTRIDER_SERVICE_HOST). Of two variables that
// set the same field, the last one counts.
func variableTree(environ []string) map[string]any {
	tree := map[string]any{}
	for _, variable := range environ {
		name, value, set := strings.Cut(variable, "=")
		path, ours := strings.CutPrefix(name, "POSTRIDER_")
		if !set || !ours || !strings.Contains(path, "__") {
			continue
		}
		group, steps := tree, strings.Split(strings.ToLower(path), "__")
		for _, step := range steps[:len(steps)-1] {
			inner, ok := group[step].(map[string]any)
			if !ok {
				inner = map[string]any{}
				group[step] = inner
			}
			group = inner
		}
		text, changed := unquoteVariable(value)
		soft := Soft{Text: text, From: name}
		if changed {
			soft.unquoted = name
		}
		group[steps[len(steps)-1]] = soft
	}
	return tree
}

// LookupIn returns the counterpart of [os.LookupEnv] for a list of variables.
func LookupIn(environ []string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		for _, variable := range slices.Backward(environ) { // the last one counts, as in a shell
			if n, v, ok := strings.Cut(variable, "="); ok && n == name {
				return v, true
			}
		}
		return "", false
	}
}

var yamlLine = regexp.MustCompile(`line (\d+)`)

// yamlProblem is a parser's complaint without the piece of the file that it
// quotes: the piece may be a password.
func yamlProblem(err error) string {
	text := err.Error()
	if !strings.HasPrefix(text, "yaml: unmarshal errors") {
		text, _, _ = strings.Cut(text, "`")
		return strings.TrimPrefix(text, "yaml: ")
	}
	const problem = "not a group of fields"
	if line := yamlLine.FindString(text); line != "" {
		return line + ": " + problem
	}
	return problem
}

// pasteFaults are what editors and web pages put into a file, and the parser does not name.
var pasteFaults = []struct {
	pattern *regexp.Regexp
	hint    string
}{
	{regexp.MustCompile("(?m)^```"), "is a Markdown code fence: remove it"},
	{regexp.MustCompile(`(?m)^ *\t`), "is indented with a tab: use spaces"},
	{regexp.MustCompile(`\x{a0}`), "has a non-breaking space: use an ordinary space"},
}

// pasteHint returns the likely cause of a syntax error, to follow the parser's message.
func pasteHint(text []byte) string {
	for _, fault := range pasteFaults {
		if at := fault.pattern.FindIndex(text); at != nil {
			return fmt.Sprintf(" (line %d %s)", 1+strings.Count(string(text[:at[0]]), "\n"), fault.hint)
		}
	}
	return ""
}
