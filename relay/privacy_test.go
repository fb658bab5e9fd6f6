package relay

import (
	"errors"
	"testing"
)

func TestWithhold_RedactsTheHint(t *testing.T) {
	t.Parallel()
	row := &Row{Key: Key{Key: "anna"}, Headers: map[string]string{"h": "s3cret"}}
	cause := errors.New("refused")
	err := (&env{cfg: new(Config)}).withhold(Rejected(Hint(cause, "allow anna to use s3cret")), new(route), row)
	if want := "refused (hint: allow " + HashKey("anna") + " to use ***)"; causeOf(err) != want || !IsRejected(err) || !errors.Is(err, cause) {
		t.Errorf("got %s of class %s, want %s", causeOf(err), classOf(err), want)
	}
}
