package resource

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/internal/errclass"
	"github.com/postrider/postrider/relay"
)

func TestResolve(t *testing.T) {
	t.Parallel()
	const stream = "arn:aws:kinesis:eu-west-1:123456789012:stream/orders"
	for _, c := range []struct{ destination, region, account, want string }{
		{"orders.created", "eu-west-1", "", "orders.created"},
		{"orders", "eu-west-1", "123456789012", stream},
		{stream, "eu-west-1", "999999999999", stream},
		{"orders", "cn-north-1", "123456789012", "arn:aws-cn:kinesis:cn-north-1:123456789012:stream/orders"},
		{"orders", "eusc-de-east-1", "123456789012", "arn:aws-eusc:kinesis:eusc-de-east-1:123456789012:stream/orders"},
		{"orders", "us-isob-east-1", "123456789012", "arn:aws-iso-b:kinesis:us-isob-east-1:123456789012:stream/orders"},
	} {
		if got, err := Stream.Resolve(c.destination, c.region, c.account); err != nil || got != c.want {
			t.Errorf("%+v: %q, %v", c, got, err)
		}
	}
}

func TestResolve_Refuses(t *testing.T) {
	t.Parallel()
	for destination, want := range map[string]errclass.Class{
		strings.Repeat("x", 257): errclass.Permanent,
		"":                       errclass.Unavailable,
		"two words":              errclass.Unavailable,
		"arn:aws:events":         errclass.Unavailable,
		"arn:aws:events:us-east-1:123456789012:event-bus/orders":     errclass.Unavailable,
		"arn:aws:events:eu-west-1:12:event-bus/orders":               errclass.Unavailable,
		"arn:aws:events:eu-west-1:123456789012:event-busv2/orders/1": errclass.Unavailable,
		"arn:aws:kinesis:eu-west-1:123456789012:event-bus/orders":    errclass.Unavailable,
	} {
		if _, err := Bus.Resolve(destination, "eu-west-1", ""); errclass.Of(err) != want || relay.HintOf(err) == "" {
			t.Errorf("%q: %v, want %s with a hint", destination, err, want)
		}
	}
}

func TestEscapeTopic(t *testing.T) {
	t.Parallel()
	if got, want := EscapeTopic("orders.line item..a:b/c"), "orders.line--20item.--.a--3Ab--2Fc"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
