package mask

import (
	"strings"
	"testing"
)

func TestRedact_MasksAPayloadsValuesAndKeepsTheRest(t *testing.T) {
	t.Parallel()
	const order = `{"cvv":"737","hiv":"pos","who":"Li Na","country":"NO","grade":7,"total":422,"n":1,"price":12.5,"state":"required",
		"shipping_address":{"city":"K\u00f6ln","name":"李娜"},"note":"the field is needed for every order","jo@web.de":true,"tags":["x"]}`
	for _, c := range []struct{ payload, text, want string }{
		{order, `{'cvv': '737', 'hiv': 'pos', 'who': 'Li Na'}`, `{'cvv': '***', 'hiv': '***', 'who': '***'}`},
		{order, `card code 737 of Li Na in NO has grade 7`, `card code *** of *** in *** has grade ***`},
		{order, `first name 'Li', tag x, price 12.5`, `first name '***', tag ***, price ***`},
		{order, `ungültige Eingabe: »737«`, `ungültige Eingabe: »***«`},
		{order, `no city KÖLN`, `no city ***`},
		{order, `no city K%C3%B6ln`, `no city ***`},
		{order, `line\n737`, `line ***`},
		{order, `用户李娜不存在`, `用户***不存在`},
		{order, `unknown recipient jo@web.de`, `unknown recipient ***`},
		{order, `invalid state "required"`, `invalid state "***"`},
		{order, `answered 422 Unprocessable Entity: total 422`, `answered 422 Unprocessable Entity: total ***`},
		{order, `{"loc":["body","shipping_address"],"msg":"Field required"}`, ""},
		{order, `dial tcp 127.0.0.1:5432: no such order, can't continue`, ""},
		{order, `7370 and position are other words`, ""},
		{`cvv=737&who=Li+Na`, `737 of Li`, `*** of ***`},
		{`<who>Schmidt</who> has no order`, `no row for schmidt`, `no row for ***`},
		{"\xff\x07Schmidt\x02of", `no row of Schmidt`, `no row of ***`},
		{`"pos"`, `result pos`, `result ***`},
	} {
		for _, foreign := range []bool{false, true} {
			want := c.want
			if want == "" {
				want = c.text
			}
			if foreign { // a receiver's text loses the words of free text too
				want = strings.Replace(want, "such order", "such ***", 1)
			}
			if got, _ := (Private{Payload: []byte(c.payload), Foreign: foreign}).Redact(c.text); got != want {
				t.Errorf("foreign: %t\n got %s\nwant %s", foreign, got, want)
			}
		}
	}
}

// FuzzRedact: any payload and text can be masked, and a quoted value of a JSON payload is gone.
func FuzzRedact(f *testing.F) {
	f.Add(`{"a":[1,"b\\\"",{"":null}]} `, `b\" 1`)
	f.Add(`"\ud800"`, "\xff%ff")
	f.Fuzz(func(t *testing.T, payload, text string) {
		Private{Payload: []byte(payload), Foreign: true}.Redact(text)
		if wordPattern.FindString(text) == text && text != "" && text != "null" {
			if got, _ := (Private{Payload: []byte(`{"_":"` + text + `"}`)}).Redact(`'` + text + `'`); got != "'***'" {
				t.Errorf("%q remains in %s", text, got)
			}
		}
	})
}
