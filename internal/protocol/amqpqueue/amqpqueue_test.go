package amqpqueue

import (
	"errors"
	"io"
	"reflect"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestArguments_LiftTheDeliveryLimitWhereThereIsOne(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		version   any
		queueType string
		lifted    bool
	}{
		{"3.10.8", "quorum", false},
		{"4.0.0", "quorum", true},
		{"30.1.0", "quorum", true},
		{nil, "quorum", true},
		{"4.2.5", "classic", false},
	} {
		want := amqp.Table{"x-queue-type": c.queueType, "x-single-active-consumer": true}
		if c.lifted {
			want["x-delivery-limit"] = int32(2147483647) // documented: other clients repeat it
		}
		if got := Arguments(amqp.Table{"version": c.version}, c.queueType); !reflect.DeepEqual(got, want) {
			t.Errorf("%s on %v: %v, want %v", c.queueType, c.version, got, want)
		}
	}
}

func refusal(name, rest string) string {
	return "PRECONDITION_FAILED - inequivalent arg '" + name + "' for queue 'q' in vhost '/': received " + rest
}

func TestRead_EndsWhereTheServerDoesNotTell(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		answer, want error
		calls        int
	}{
		"no permission":   {&amqp.Error{Code: amqp.AccessRefused, Reason: "ACCESS_REFUSED"}, nil, 1},
		"a cut answer":    {&amqp.Error{Code: amqp.PreconditionFailed, Reason: refusal("x-a", "none but current is the value 'd...")}, nil, 1},
		"the same answer": {&amqp.Error{Code: amqp.PreconditionFailed, Reason: refusal("x-a", "'b' but current is none")}, nil, 2},
		"no connection":   {io.EOF, io.EOF, 1},
	} {
		calls := 0
		q, err := Read(Declaration{Arguments: amqp.Table{}}, func(Declaration) error { calls++; return c.answer })
		if q.Complete || !errors.Is(err, c.want) || calls != c.calls {
			t.Errorf("%s: %+v, %v after %d declarations", name, q, err, calls)
		}
	}
}

// FuzzCurrentValue: any answer can be read, and a text value comes back as it was.
func FuzzCurrentValue(f *testing.F) {
	f.Add("dlx")
	f.Add("")
	f.Add("17")
	f.Add("it's' of type 'long' but current is none\n")
	f.Fuzz(func(t *testing.T, text string) {
		differingName(text)
		currentValue(text)
		got, ok := currentValue(refusal("x-a", "none but current is the value '"+text+"' of type 'longstr'"))
		if !ok || got != text {
			t.Errorf("%q became %#v, %v", text, got, ok)
		}
	})
}
