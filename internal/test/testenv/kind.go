//go:build unix

package testenv

import (
	"os"
	"sync"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
)

// kind is one kind of server: tests share one, or a test starts one for itself. S points to a type
// that embeds server.
type kind[S interface {
	adopt(t testing.TB, last func() error)
	start() error
	Start()
	base() *server
	whereabouts() []any
}] struct {
	name string
	// env is the variable that names a server to share in place of one of ours.
	env   string
	given func(url string) (S, error)
	// find looks for the program; where there is none, program is what is missing,
	// and install what to do about it.
	find             func() (string, error)
	program, install string
	// make makes the server to share.
	make func() (S, error)

	once  sync.Once
	one   S
	found bool
	err   error
}

// get returns the shared server; found is false where none is installed.
func (k *kind[S]) get() (s S, found bool, err error) {
	k.once.Do(func() {
		k.found = true
		if url := os.Getenv(k.env); url != "" {
			k.one, k.err = k.given(url)
		} else if program, err := k.find(); err != nil {
			k.found = false
		} else if runsWithOthers() {
			k.one, k.err = k.join(program)
		} else {
			k.one, k.err = k.startNew()
		}
	})
	return k.one, k.found, k.err
}

func (k *kind[S]) startNew() (S, error) {
	s, err := k.make()
	if err != nil {
		return s, err
	}
	return s, s.start()
}

func (k *kind[S]) shared(t testing.TB) S {
	t.Helper()
	tier.CI(t)
	s, found, err := k.get()
	if err != nil {
		t.Fatalf("shared %s: %v", k.name, err)
	}
	if !found {
		tier.Missing(t, k.program, k.install)
	}
	return s
}

// need ends a test that cannot have a server of its own.
func (k *kind[S]) need(t testing.TB) {
	t.Helper()
	tier.CI(t)
	if _, err := k.find(); err != nil {
		tier.Missing(t, k.program, k.install)
	}
}

// private starts a server for a test alone; it is gone after the test.
func (k *kind[S]) private(t testing.TB, s S, err error) S {
	t.Helper()
	if err != nil {
		t.Fatalf("private %s: %v", k.name, err)
	}
	s.adopt(t, nil)
	s.Start()
	return s
}

func binary(name string) func() (string, error) {
	return func() (string, error) { return findBinary(name) }
}
