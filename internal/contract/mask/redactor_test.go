package mask

import (
	"errors"
	"testing"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

func TestRedactor_RedactsTheHint(t *testing.T) {
	t.Parallel()
	row := &storeapi.Row{Key: storeapi.Key{Key: "anna"}, Headers: map[string]string{"h": "s3cret"}}
	cause := errors.New("refused")
	err := Redactor{}.Failure(errclass.Rejected(errclass.Hint(cause, "allow anna to use s3cret")), row, nil, nil)
	if want := "refused (hint: allow " + naming.HashKey("anna") + " to use ***)"; errclass.CauseOf(err) != want || !errclass.IsRejected(err) || !errors.Is(err, cause) {
		t.Errorf("got %s of class %s, want %s", errclass.CauseOf(err), errclass.ClassOf(err), want)
	}
}

func TestConceal_MasksAValueInAHandlersHint(t *testing.T) {
	t.Parallel()
	err := errclass.Hint(errors.New("declined"), "call Li")
	if got, want := Conceal(err, &driver.Event{Payload: []byte(`{"who":"Li"}`)}), "declined (hint: call ***)"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
