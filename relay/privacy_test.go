package relay

import (
	"errors"
	"strings"
	"testing"
)

func TestRedact_LeavesOrdinaryWordsInProse(t *testing.T) {
	t.Parallel()
	const text = "can't ask for a producer id: 400 Bad Request, the key is too long for this record. " +
		"It took 1 of 0 tries in UTF-8; set create_topic: true"
	for _, value := range []string{"a", "t", "is", "It", "id", "400", "1", "0", "8", "true", "record", "producer", "Request"} {
		for _, p := range []private{{key: value}, {payload: []byte(value)}, {headers: []map[string]string{{"h": value}}}} {
			if got, changed := p.redact(text); changed {
				t.Errorf("%q: %s", value, got)
			}
		}
	}
}

func TestRedact_MasksOrdinaryWordsThatAreCited(t *testing.T) {
	t.Parallel()
	for _, form := range []string{
		`no "@" here`, `no '@' here`, `no \"@\" here`, "no [@] here", "Key (k)=(@) exists", "k=@ refused", "k = @ refused", "POST /in/@ failed",
		"to orders.@ failed", "to @.orders failed", "to orders:@ failed", `to "orders-@-eu" failed`, "key @ refused", "the Key: @ refused",
		"X-Tenant: @ refused", `{"x-tenant": @, "b": 2}`, "map[x-tenant:@ b:2]", "@",
	} {
		for _, value := range []string{"a", "400", "true", "producer"} {
			text := strings.ReplaceAll(form, "@", value)
			got, _ := private{headers: []map[string]string{{"x-tenant": value}}}.redact(text)
			if want := strings.ReplaceAll(form, "@", masked); got != want {
				t.Errorf("%s: got %s, want %s", text, got, want)
			}
		}
	}
}

func TestRedact_MasksOtherValuesOnce(t *testing.T) {
	t.Parallel()
	header := func(value string) []map[string]string { return []map[string]string{{"h": value}} }
	for _, c := range []struct {
		private
		text, want string
	}{
		{private{key: "ann"}, "for ann and anna", "for " + HashKey("ann") + " and anna"},
		{private{key: "4711"}, "for 4711 only", "for " + HashKey("4711") + " only"},
		{private{key: "*", headers: header("s3cret")}, "for s3cret only", "for *** only"},
		{private{payload: []byte("s3cret"), headers: header("*")}, "for s3cret only", "for *** only"},
		{private{key: "ann-4711", headers: header("4711")}, "for ann-4711", "for " + HashKey("ann-4711")},
		{private{key: "ann-4711", headers: header("4711-bob")}, "for ann-4711-bob", "for ***"},
		{private{key: "ann", payload: []byte("a long s3cret text")}, "for a long s3cret textann", "for ***" + HashKey("ann")},
		{private{key: "ann", payload: []byte(`{"name":"ann"}`)}, `for {"name":"ann"}`, "for ***"},
	} {
		if got, _ := c.redact(c.text); got != c.want {
			t.Errorf("%s: got %s, want %s", c.text, got, c.want)
		}
	}
}

func TestWithhold_RedactsTheHint(t *testing.T) {
	t.Parallel()
	row := &Row{Key: Key{Key: "anna"}, Headers: map[string]string{"h": "s3cret"}}
	cause := errors.New("refused")
	err := (&env{cfg: new(Config)}).withhold(Rejected(Hint(cause, "allow anna to use s3cret")), new(route), row)
	if want := "refused (hint: allow " + HashKey("anna") + " to use ***)"; causeOf(err) != want || !IsRejected(err) || !errors.Is(err, cause) {
		t.Errorf("got %s of class %s, want %s", causeOf(err), classOf(err), want)
	}
}
