package connect

import (
	"errors"
	"fmt"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/exit"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay"
)

// Explain puts the database's name in front of an error, and a hint where the
// error has none and one is known.
func Explain(d config.Database, err error) error {
	if _, ok := errors.AsType[exit.Silent](err); ok {
		return err
	}
	hint := relay.HintOf(err)
	if hint == "" {
		hint = HintFor(d, err)
	}
	// pgx wraps a nil error when a server of another kind answers.
	text := strings.ReplaceAll(TrimName(d, err), ": %!w(<nil>)", "")
	err = errclass.Reword(err, fmt.Sprintf("database %q: %s", d.Name, text))
	return relay.Hint(err, hint)
}

// TrimName is an error's text without the database's name at its head.
func TrimName(d config.Database, err error) string {
	return strings.TrimPrefix(err.Error(), fmt.Sprintf("database %q: ", d.Name))
}

// HintFor returns the hint that a database's adapter has for an error, or an empty string.
func HintFor(d config.Database, err error) string {
	text, connectErr := d.Connect()
	if connectErr != nil {
		return ""
	}
	if plugin, lookUpErr := plugins.DatabaseOf(text); lookUpErr == nil {
		return plugin.HintFor(text, err)
	}
	return ""
}

// DatabaseError is the error of a database that could not be read. hint may be empty.
func DatabaseError(name, text, hint string) error {
	return relay.Hint(fmt.Errorf("database %q: %s", name, text), hint)
}
