package avrojson

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// ErrNotJSON is returned by [Schema.Encode] for a payload that no schema can fit. Do not retry it.
var ErrNotJSON = errors.New("the payload is not JSON in UTF-8")

// fieldError is a problem at a path such as .items[2].price. The keys of a map are data, so a
// path has [*] in their place.
type fieldError struct {
	path string
	err  error
}

func (e *fieldError) Error() string {
	return fmt.Sprintf("field %s: %v", strings.TrimPrefix(e.path, "."), e.err)
}

// within puts a step in front of an error's path.
func within(step string, err error) error {
	if inner, ok := errors.AsType[*fieldError](err); ok {
		return &fieldError{step + inner.path, inner.err}
	}
	return &fieldError{step, err}
}

// kindError is a JSON value of a kind that a type never takes.
type kindError struct {
	want *node
	got  any
}

func (e *kindError) Error() string {
	got := "null"
	switch e.got.(type) {
	case bool:
		got = "a boolean"
	case json.Number:
		got = "a number"
	case string:
		got = "a string"
	case base64Bytes:
		got = "bytes"
	case []any:
		got = "an array"
	case map[string]any:
		got = "an object"
	}
	return fmt.Sprintf("expected %s, found %s", e.want, got)
}
