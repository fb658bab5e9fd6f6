// Package schemachoice judges whether a relay on PostgreSQL reads the outbox that its application
// writes to. The cases are in sdk/vectors/schemas.json.
//
// An outbox is in the schema that is named, and otherwise in "public". A relay also takes a schema
// from its URL, which writers never see. Nothing follows search_path, because an application may
// switch that for each tenant over one outbox. What the database shows never selects another
// outbox. It only decides whether a doubtful choice is refused or gets a warning.
package schemachoice

import (
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay/driver"
)

// Default is the schema of an outbox for which none is named.
const Default = "public"

// Source says where a relay has its schema from.
type Source int

// The sources of a schema.
const (
	Named Source = iota
	FromURL
	Unnamed
)

// Application is what a library says about the process that runs the relay.
type Application struct {
	// Writers are the schemas of the writers that it has created so far.
	Writers []string
	// Home is the current schema of its connections, if the URL may not show that.
	Home string
}

// Choice is a schema and how it was chosen.
type Choice struct {
	Schema string
	Source Source
	// Delivers is false for a command that only inspects or repairs the outbox.
	Delivers bool
	// Application is nil unless a library runs the relay.
	Application *Application
}

// Slot lets a store that embeds it take a [Choice] without an exported method.
type Slot struct{ into *Choice }

// SlotFor returns a slot that writes to into.
func SlotFor(into *Choice) Slot { return Slot{into} }

func (s Slot) fill(c Choice) { *s.into = c }

// Explain tells a store with a [Slot] how its schema was chosen. It must come before the store's Open.
func Explain(store interface{ fill(Choice) }, c Choice) { store.fill(c) }

// Alternatives returns the schemas that writers may be using in place of the chosen one.
func (c Choice) Alternatives() []string {
	var writers []string
	switch {
	case c.Application != nil && len(c.Application.Writers) > 0:
		writers = c.Application.Writers
	case c.Source == FromURL:
		writers = []string{Default}
	}
	if slices.Contains(writers, c.Schema) {
		return nil
	}
	return writers
}

// Facts are what the database shows about a [Choice].
type Facts struct {
	// Alternative is one of [Choice.Alternatives] that has an outbox, or "".
	Alternative string
	// Unused says that the chosen outbox is missing, or has never had an event.
	Unused bool
	// Home is the relay's current schema if it has named none, and otherwise "".
	Home string
	// Rival is the different Home of another relay of the outbox, or "".
	Rival string
}

// Judge returns an error if events would go astray, and a warning if they may.
func (c Choice) Judge(f Facts) ([]driver.Finding, error) {
	switch {
	case f.Rival != "" && c.Delivers:
		return nil, Shared(f.Home, f.Rival)
	case f.Alternative != "" && f.Unused && c.Application != nil && c.Source != Named:
		return nil, errclass.Misconfigured(errclass.Hint(
			fmt.Errorf("the relay would read the outbox in schema %q, but the application's writers use the one in %q unless they name another", c.Schema, f.Alternative),
			hint(c.Schema, f.Alternative)))
	case f.Alternative != "":
		return []driver.Finding{{
			Problem: fmt.Sprintf("this outbox is in schema %q, but writers may be using the one in %q", c.Schema, f.Alternative),
			Hint:    hint(c.Schema, f.Alternative),
		}}, nil
	case f.Home != "" && f.Home != Default:
		return []driver.Finding{{
			Problem: fmt.Sprintf("the current schema is %q, but no schema is named, so the outbox is in %q, where other applications may use it too", f.Home, Default),
			Hint:    hint(f.Home, Default),
		}}, nil
	}
	return nil, nil
}

// Shared is the refusal of a relay that meets one with another current schema. Only that reveals two
// applications on one outbox, and only if neither relay names a schema. Those that share it on purpose
// name "public".
func Shared(home, rival string) error {
	own := home
	if own == Default {
		own = rival
	}
	return errclass.Misconfigured(errclass.Hint(
		fmt.Errorf("the outbox in schema %q has a relay whose search_path selects %q, and this one's selects %q: two applications would get each other's events", Default, rival, home),
		hint(own, Default)))
}

const settings = ` for the writers, the migrations and the relay (--schema, a library's "schema", or postrider.schema in Spring)`

func hint(one, other string) string {
	return fmt.Sprintf("set the schema to %q or to %q", one, other) + settings
}

// IsWarning reports whether a finding comes from [Choice.Judge].
func IsWarning(f driver.Finding) bool { return strings.HasSuffix(f.Hint, settings) }
