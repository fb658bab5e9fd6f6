// Package envelope puts a message's headers, content type and payload into one JSON object,
// for Kinesis and EventBridge, which have no headers:
//
//	{"headers":{"ce-id":"…"},"content_type":"application/json","data":{"cents":999}}
//
// The member data holds a payload that is a JSON object or array, where filters and rules can
// match its fields. The member data_base64 holds the payload's bytes wherever a reader could
// not get them back from data. A tombstone has neither.
package envelope

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// Transport says what a service does to the envelope.
type Transport bool

const (
	// Verbatim services deliver the envelope's bytes.
	Verbatim Transport = true
	// Parsed services read the JSON and write it again, which may change its white space,
	// numbers and the order of members.
	Parsed Transport = false
)

var errHeader = relay.Hint(errors.New("a header or content type that is not UTF-8, which JSON cannot carry"),
	"encode the value in the application, for example in base64")

// Wrap returns the envelope of an event.
func Wrap(e *relay.Event, over Transport) ([]byte, error) {
	b := append(make([]byte, 0, 512+len(e.Payload)), `{"headers":{`...)
	for i, name := range slices.Sorted(maps.Keys(e.Headers)) {
		if !utf8.ValidString(name) || !utf8.ValidString(e.Headers[name]) {
			return nil, errHeader
		}
		if i > 0 {
			b = append(b, ',')
		}
		b = append(wire.AppendJSONString(b, name), ':')
		b = wire.AppendJSONString(b, e.Headers[name])
	}
	b = append(b, '}')
	if !utf8.ValidString(e.ContentType) {
		return nil, errHeader
	}
	if e.ContentType != "" {
		b = wire.AppendJSONString(append(b, `,"content_type":`...), e.ContentType)
	}
	value, embedded := document(e.Payload)
	if embedded {
		b = append(append(b, `,"data":`...), value...)
	}
	if exact := embedded && over == Verbatim && len(value) == len(e.Payload); !exact && e.Payload != nil {
		b = base64.StdEncoding.AppendEncode(append(b, `,"data_base64":"`...), e.Payload)
		b = append(b, '"')
	}
	return append(b, '}'), nil
}

// IsObject reports whether a payload is a JSON object.
func IsObject(payload []byte) bool {
	value, ok := document(payload)
	return ok && value[0] == '{'
}

// document returns the payload without outer white space, if it is a JSON object or array.
func document(payload []byte) (value []byte, ok bool) {
	value = bytes.Trim(payload, " \t\r\n")
	if len(value) == 0 || value[0] != '{' && value[0] != '[' || !json.Valid(value) || !utf8.Valid(value) {
		return nil, false
	}
	// The envelope adds a level of nesting, which must not exceed the decoder's limit.
	const maxDepth = 10_000
	return value, len(value) < 2*maxDepth || json.Valid(slices.Concat([]byte("["), value, []byte("]")))
}

// Unwrap undoes Wrap. It returns [aws.ErrMessage] for anything but an envelope.
func Unwrap(text []byte) (aws.Message, error) {
	var e struct {
		Headers     map[string]string `json:"headers"`
		ContentType string            `json:"content_type"`
		Data        json.RawMessage   `json:"data"`
		Bytes       []byte            `json:"data_base64"`
	}
	if err := json.Unmarshal(text, &e); err != nil || e.Headers == nil {
		return aws.Message{}, aws.ErrMessage
	}
	if e.Bytes == nil {
		e.Bytes = e.Data
	}
	return aws.Message{Headers: e.Headers, ContentType: e.ContentType, Payload: e.Bytes}, nil
}
