// Package exit has the command's exit codes, and the errors that select one. Any other error ends
// the command with [Failed].
package exit

import (
	"errors"
	"fmt"

	"github.com/postrider/postrider/relay"
)

// The exit codes of every subcommand.
const (
	Fine   = 0
	Failed = 1 // the check or the run failed
	Usage  = 2 // a mistake in the command line or the configuration
)

type mistake struct{ error }

func (m mistake) Unwrap() error { return m.error }

// Mistake marks an error as one of usage or configuration. It returns nil for nil.
func Mistake(err error) error {
	if err == nil {
		return nil
	}
	return mistake{err}
}

// IsMistake reports whether [Mistake] has marked an error.
func IsMistake(err error) bool {
	_, ok := errors.AsType[mistake](err)
	return ok
}

// Wrong makes a mistake of a text.
func Wrong(format string, args ...any) error { return Mistake(fmt.Errorf(format, args...)) }

// WrongWithHint is [Wrong] with what to do about it.
func WrongWithHint(hint, format string, args ...any) error {
	return Mistake(relay.Hint(fmt.Errorf(format, args...), hint))
}

// Silent is an exit code whose reason has been printed.
type Silent int

func (s Silent) Error() string { return fmt.Sprintf("exit code %d", int(s)) }
