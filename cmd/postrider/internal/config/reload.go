package config

import (
	"bytes"
	"fmt"
	"reflect"
	"regexp"
	"slices"
)

// File describes the configuration file as [Load] read it.
type File struct {
	name    string // "" if there is none
	text    []byte
	empty   bool // it has no setting
	routes  bool // it has a list of routes, which may be empty
	brokers int
}

// describe records a file and its parsed fields. f may be nil.
func (f *File) describe(name string, text []byte, fields map[string]any) {
	if f != nil {
		brokers, _ := fields["brokers"].([]any)
		*f = File{name: name, text: text, empty: len(fields) == 0, routes: fields["routes"] != nil, brokers: len(brokers)}
	}
}

// Equal reports whether two reads found the same file with the same text.
func (f File) Equal(other File) bool { return f.name == other.name && bytes.Equal(f.text, other.text) }

// CheckComplete returns an error if f looks like a partly written successor of the file in use.
// The start of a YAML file is often a valid configuration, which would send events elsewhere.
func (f File) CheckComplete(inUse File) error {
	switch {
	case f.name == "" && inUse.name != "":
		return fmt.Errorf("%s is missing", inUse.name)
	case f.empty && !inUse.empty:
		return fmt.Errorf("%s is empty", f.name)
	case !f.endsLine() && inUse.endsLine():
		return fmt.Errorf("%s may be incomplete: it ends within a line (if it is complete, add a line break)", f.name)
	case !f.routes && inUse.routes && f.brokers >= inUse.brokers:
		return fmt.Errorf(`%s may be incomplete: all routes are gone (to use the default route, write "routes: []")`, f.name)
	}
	return nil
}

func (f File) endsLine() bool { return bytes.HasSuffix(f.text, []byte("\n")) }

// KeepFixed restores the settings that a running relay cannot change, and returns the paths of
// those that differed.
func (c *Config) KeepFixed(running *Config) (differed []string) {
	next, old := reflect.ValueOf(c).Elem(), reflect.ValueOf(running).Elem()
	for _, group := range fieldsOf(next.Type()) {
		if next.FieldByIndex(group.index).Kind() != reflect.Struct { // databases, brokers and routes
			continue
		}
		for _, f := range fieldsOf(next.FieldByIndex(group.index).Type()) {
			path, at := group.name+"."+f.name, slices.Concat(group.index, f.index)
			reloads := path == "relay.memory" || path == "relay.confirm_move"
			if is, was := next.FieldByIndex(at), old.FieldByIndex(at); !reloads && !reflect.DeepEqual(is.Interface(), was.Interface()) {
				differed = append(differed, path)
				is.Set(was)
			}
		}
	}
	const timeout = "relay.publish_timeout"
	if c.Relay.publishTimeoutSet != running.Relay.publishTimeoutSet && !slices.Contains(differed, timeout) {
		differed = append(differed, timeout)
	}
	c.Relay.publishTimeoutSet = running.Relay.publishTimeoutSet
	return differed
}

// Fingerprint is what an adapter was made from: its settings, and what its URL files held. It
// omits the logins in those files, because adapters read them for each new connection.
type Fingerprint struct {
	settings any
	servers  []string
	options  map[string]string
}

// Equal reports whether one adapter can serve for both.
func (f Fingerprint) Equal(other Fingerprint) bool { return reflect.DeepEqual(f, other) }

// Fingerprint returns the fingerprint of the database's store, which serves either value of Read.
func (d Database) Fingerprint() Fingerprint {
	d.Read, d.readSet = "", false
	return Fingerprint{settings: d, servers: []string{withoutLogin(d.Connect()), withoutLogin(d.ConnectDirect())}}
}

// Fingerprint returns the fingerprint of the broker's client.
func (b Broker) Fingerprint() Fingerprint {
	options, _ := b.AllOptions() // nil differs from the options of any client, and making a new one reports the error
	return Fingerprint{settings: b, servers: []string{withoutLogin(b.Connect())}, options: options}
}

var loginInURL = regexp.MustCompile(`(//|,)[^/,?]*@|([?&](?:user|password)=)[^&]*`)

func withoutLogin(url string, err error) string {
	if err != nil {
		return ""
	}
	return loginInURL.ReplaceAllString(url, "$1$2")
}
