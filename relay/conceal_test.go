package relay_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/postrider/postrider/relay"
)

func TestConceal_QuotesNothingOfTheEvent(t *testing.T) {
	t.Parallel()
	e := relay.Event{Key: "anna@example.com", Payload: []byte(`{"card":"4111 1111 1111 1111"}`), Headers: map[string]string{"token": "s3cret-token"}}
	got := relay.Conceal(errors.New("order of anna@example.com:\n card 4111 1111 1111 1111 refused for s3cret-token"), &e)
	for _, secret := range []string{"anna", "4111 1111", "s3cret", "\n"} {
		if strings.Contains(got, secret) {
			t.Errorf("%q has %q", got, secret)
		}
	}
	if !strings.Contains(got, "refused") || !strings.Contains(got, relay.HashKey(e.Key)) {
		t.Errorf("%q", got)
	}
}

func TestConceal_KeepsTheHint(t *testing.T) {
	t.Parallel()
	err := relay.Permanent(relay.Hint(errors.New("no such account"), "open a new one for anna"))
	if got, want := relay.Conceal(err, &relay.Event{Key: "anna"}), "no such account (hint: open a new one for "+relay.HashKey("anna")+")"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
