package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/advice"
	"github.com/postrider/postrider/relay"
)

// mistake is an error of usage or configuration.
type mistake struct{ error }

func (m mistake) Unwrap() error { return m.error }

// wrong makes a mistake of a text.
func wrong(format string, args ...any) error { return mistake{fmt.Errorf(format, args...)} }

// wrongWithHint is wrong with what to do about it.
func wrongWithHint(hint, format string, args ...any) error {
	return mistake{relay.Hint(fmt.Errorf(format, args...), hint)}
}

// silent is an exit code whose reason has been printed.
type silent int

func (s silent) Error() string { return fmt.Sprintf("exit code %d", int(s)) }

// eachDatabase does something for each database, also after one has failed: one
// that is down must not hide the others. With several it prints each failure and
// returns that it has been said.
func eachDatabase(term *terminal, databases []config.Database, do func(config.Database) error) error {
	if len(databases) == 1 {
		return do(databases[0])
	}
	code := silent(exitFine)
	for _, d := range databases {
		err := do(d)
		if err == nil {
			continue
		}
		code = max(code, exitFailed)
		if quiet, ok := errors.AsType[silent](err); ok {
			code = max(code, quiet)
		} else {
			term.printError(relay.Hint(err, advice.Scope{Only: d.Name}.Steps(relay.HintOf(err))))
		}
	}
	if code == exitFine {
		return nil
	}
	return code
}

// explain puts the database's name in front of an error, and a hint where the
// error has none and one is known.
func explain(d config.Database, err error) error {
	if _, ok := errors.AsType[silent](err); ok {
		return err
	}
	hint := relay.HintOf(err)
	if hint == "" {
		hint = hintFor(d, err)
	}
	// pgx wraps a nil error when a server of another kind answers.
	text := strings.ReplaceAll(trimName(d, err), ": %!w(<nil>)", "")
	err = named{fmt.Sprintf("database %q: %s", d.Name, text), err}
	if hint == "" {
		return err
	}
	return relay.Hint(err, hint)
}

// named is an error with the database's name in its text.
type named struct {
	text string
	err  error
}

func (n named) Error() string { return n.text }
func (n named) Unwrap() error { return n.err }

// trimName is an error's text without the database's name at its head.
func trimName(d config.Database, err error) string {
	return strings.TrimPrefix(err.Error(), fmt.Sprintf("database %q: ", d.Name))
}

func hintFor(d config.Database, err error) string {
	text, connectErr := d.Connect()
	if connectErr != nil {
		return ""
	}
	if plugin, lookUpErr := plugins.DatabaseOf(text); lookUpErr == nil {
		return plugin.HintFor(text, err)
	}
	return ""
}
