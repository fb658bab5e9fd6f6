// Package eventinput reads the input of "postrider write": one payload, or many events as
// JSON Lines. Its errors and warnings never quote a payload or a header value.
package eventinput

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// MaxPayload is the largest payload in bytes. It equals the default limit of [outbox.Writer].
const MaxPayload = 1 << 20

// Stdin is the value of a flag that stands for standard input.
const Stdin = "-"

const byteOrderMark = "\xef\xbb\xbf"

// Payload returns the payload that a value of --payload stands for. "-" and "@-" read
// stdin, "@FILE" reads a file, and "@@TEXT" is "@TEXT". Any other value is the payload
// itself. The result is never nil, because a nil payload is a tombstone.
func Payload(value string, stdin io.Reader) ([]byte, error) {
	name, isFile := strings.CutPrefix(value, "@")
	switch {
	case name == Stdin:
		return readPayload(stdin, "standard input")
	case !isFile || strings.HasPrefix(name, "@"):
		return append([]byte{}, name...), nil
	}
	file, err := os.Open(name)
	if err != nil { // The name is not quoted: it may be a payload that begins with @.
		return nil, relay.Hint(fmt.Errorf("--payload @FILE: cannot open the file: %w", errors.Unwrap(err)),
			"check the file name; to send a payload that begins with @, write @@ instead")
	}
	defer file.Close() //nolint:errcheck // it was only read
	return readPayload(file, name)
}

func readPayload(in io.Reader, source string) ([]byte, error) {
	payload, err := io.ReadAll(io.LimitReader(in, MaxPayload+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("payload from %s: %w", source, err)
	case len(payload) > MaxPayload:
		return nil, fmt.Errorf("payload from %s: too large, at most %d bytes are allowed", source, MaxPayload)
	}
	return append([]byte{}, payload...), nil
}

// JSONProblem says why the payload of an event with a JSON content type is not JSON. It
// returns "" for valid JSON, for a tombstone and for any other content type.
func JSONProblem(e outbox.Event) string {
	switch {
	case e.Payload == nil || !isJSONType(e.ContentType):
		return ""
	case len(e.Payload) == 0:
		return "it is empty"
	case bytes.HasPrefix(e.Payload, []byte(byteOrderMark)):
		return "it begins with a byte order mark"
	case !utf8.Valid(e.Payload):
		return "it is not UTF-8"
	}
	return syntaxProblem(e.Payload)
}

// syntaxProblem gives only the position, because the errors of encoding/json quote the text.
func syntaxProblem(text []byte) string {
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(json.RawMessage))); ok {
		return fmt.Sprintf("syntax error at byte %d", syntax.Offset)
	}
	return ""
}

func isJSONType(contentType string) bool {
	media, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	media = strings.TrimSpace(media)
	return media == "" || strings.HasSuffix(media, "/json") || strings.HasSuffix(media, "+json")
}
