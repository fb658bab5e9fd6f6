package relay

import "errors"

// Conceal makes the text of an error about e fit for logs and tables: it loses what
// it quotes of e's payload, header values and key, and what does not belong in a line.
// The error's hint follows as " (hint: …)" and is redacted in the same way.
// For who handles events outside of the relay: its own errors pass through the same.
func Conceal(err error, e *Event) string {
	p := private{payload: e.Payload, headers: []map[string]string{e.Headers}, key: e.Key}
	text, _ := p.redact(CleanText(err.Error(), 4*maxErrorBytes))
	hint, _ := p.redact(CleanText(HintOf(err), 4*maxErrorBytes))
	return causeOf(Hint(errors.New(text), hint))
}
