package env

import (
	"errors"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/mask"
	"github.com/postrider/postrider/relay/internal/naming"
)

// # What an error may say
//
// last_error, causes, logs and the status quote what brokers answer, and servers
// quote what they were sent: a validating proxy the body, a gateway a header, a
// broker the address that was made from the key. So the text of each failure
// passes through here, in the goroutine of the call, before anything else of the
// relay sees it: values of the event's own headers and of its route's, and what
// its payload and the text have in common, are masked; the key is hashed unless
// keys may be shown. The error's hint is treated like its text, and its class stays.
//
// It is a second fence. A broker must not quote an event in the first place;
// what a server says of the event of another call cannot be recognised here.

// HeaderTopic holds the original topic of an event that "postrider consume" has received.
const HeaderTopic = "postrider-topic"

// withheld is an error whose text has lost what it quoted of an event.
type withheld struct {
	err  error
	text string
}

func (w *withheld) Error() string { return w.text }

func (w *withheld) Unwrap() error { return w.err }

// Withhold returns err, or an error of the same kind whose text and hint do not quote row.
func (e *Env) Withhold(err error, rt *routing.Route, row *driver.Row) error {
	key := row.Key.Key
	if e.Cfg.PlainKeys {
		key = ""
	}
	p := mask.Private{
		Key: key, KeyAlias: naming.HashKey(key), Payload: row.Payload, Headers: []map[string]string{row.Headers, rt.Headers},
		Topic: row.Headers[HeaderTopic], Escaper: rt.Escaper,
	}
	hint := errclass.HintOf(err)
	if text, changed := p.Redact(keptPart(err.Error())); changed {
		err = &withheld{err, text}
	}
	if text, changed := p.Redact(keptPart(hint)); changed {
		err = errclass.Hint(err, text) // HintOf finds the outermost hint
	}
	return err
}

// keptPart returns the part of an error's text that can reach a log or a table.
func keptPart(text string) string { return text[:min(len(text), 4*errclass.MaxErrorBytes)] }

// Conceal makes the text of an error about e fit for logs and tables: it loses what
// it quotes of e's payload, header values and key, and what does not belong in a line.
// The error's hint follows as " (hint: …)" and is redacted in the same way.
// For who handles events outside of the relay: its own errors pass through the same.
func Conceal(err error, e *driver.Event) string {
	p := mask.Private{Payload: e.Payload, Headers: []map[string]string{e.Headers}, Key: e.Key, KeyAlias: naming.HashKey(e.Key), Topic: e.Headers[HeaderTopic]}
	text, _ := p.Redact(errclass.CleanText(err.Error(), 4*errclass.MaxErrorBytes))
	hint, _ := p.Redact(errclass.CleanText(errclass.HintOf(err), 4*errclass.MaxErrorBytes))
	return errclass.CauseOf(errclass.Hint(errors.New(text), hint))
}
