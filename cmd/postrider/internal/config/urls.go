package config

import (
	"cmp"
	"os"
	"strings"

	"github.com/postrider/postrider/internal/conn/connstr"
)

// A configuration keeps each URL as it was typed. Package connstr rewrites it on every use,
// because a url_file can change while the relay runs.

// parser is connstr.Database or connstr.Broker.
type parser func(text string) (connstr.Parsed, error)

// parseURL parses a URL, or the content of the file if one is named. No URL is no error.
func parseURL(parse parser, text, file string) (p connstr.Parsed, err error) {
	if file != "" {
		if text, err = readSecret(file); err != nil {
			return p, err
		}
	}
	if text == "" {
		return p, nil
	}
	return parse(text)
}

// readURLs passes on the notes and the secrets of all URLs, and takes a database's schema from
// its URL.
func (c *Config) readURLs(s Sources, problems *Problems) {
	read := func(parse parser, text, file, path string) connstr.Parsed {
		if file != "" {
			path += "_file"
		}
		if IsConnectionString(file) {
			problems.addUnread(path, "is a URL, not the name of a file (give it as url, or to the flag without the @)")
			return connstr.Parsed{}
		}
		p, err := parseURL(parse, text, file)
		if err != nil {
			return connstr.Parsed{} // checkURL reports it
		}
		if s.Secrets != nil {
			s.Secrets.AddURL(p.URL)
			s.Secrets.addWords(p.Fragments)
		}
		for _, note := range p.Notes {
			s.note(Note{Text: path + ": " + note})
		}
		return p
	}
	for i := range c.Databases {
		d, path := &c.Databases[i], index("databases", i)
		schema := read(connstr.Database, d.URL, d.URLFile, path+".url").Schema
		read(connstr.Database, d.DirectURL, d.DirectURLFile, path+".direct_url")
		d.schemaFromURL = d.Schema == "" && schema != ""
		if d.Schema = cmp.Or(d.Schema, schema); schema != "" && d.Schema != schema {
			s.note(Note{Text: path + ".url: the schema in the URL is ignored, because the schema is set to " + printable(d.Schema)})
		}
	}
	for i, b := range c.Brokers {
		read(connstr.Broker, b.URL, b.URLFile, index("brokers", i)+".url")
	}
	for i, one := range c.Consumers {
		for path, e := range one.Endpoints() {
			read(connstr.Broker, e.URL, e.URLFile, index("consumers", i)+"."+path+".url")
		}
	}
	for _, r := range c.registries() {
		if s.Secrets != nil {
			s.Secrets.AddURL(r.URL)
			s.Secrets.Add(r.Password)
			s.Secrets.Add(r.OAuth.ClientSecret)
		}
	}
}

// IsConnectionString recognizes a URL where the name of a file belongs. An error about that
// file would print its password.
func IsConnectionString(name string) bool {
	_, err := os.Stat(name)
	return err != nil && (strings.Contains(name, "://") || passwordIn(name) != "")
}

// redactWith returns a URL as Postrider reads it, without its secrets.
func redactWith(parse parser, text string) string {
	p, err := parse(text)
	switch {
	case err != nil:
		return mask
	case p.Redacted != "":
		return p.Redacted
	}
	return RedactURL(p.URL)
}
