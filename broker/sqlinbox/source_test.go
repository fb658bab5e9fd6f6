package sqlinbox_test

import (
	"context"
	"errors"
	"testing"

	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// Config must stay comparable.
var _ map[sqlinbox.Config]bool

type failingSource struct{ err error }

func (s failingSource) URL(context.Context) (string, error) { return "", s.err }

func TestURLSource_AFailureIsAnUnavailableDestination(t *testing.T) {
	t.Parallel()
	cause := relay.Hint(errors.New("no token"), "log in")
	for _, scheme := range []string{"sql+postgres", "sql+mysql"} {
		b, err := sqlinbox.New(sqlinbox.Config{URL: scheme + "://u@" + testenv.UnusedAddr(t) + "/shop", URLSource: failingSource{cause}})
		must(t, err)
		_, err = b.Check(t.Context())
		if !errors.Is(err, cause) || !relay.IsUnavailable(err) || relay.HintOf(err) != "log in" {
			t.Errorf("%s: %v (hint %q), want unavailable with the source's error and hint", scheme, err, relay.HintOf(err))
		}
		if err := b.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}
