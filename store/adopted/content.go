package adopted

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"strings"
)

// headerColumns are the JSON object of headers, the content type, and each extra header
// in the order of their names.
func (sh *shape) headerColumns() []string {
	m := sh.s.cfg.Mapping
	columns := []string{sh.headers(), sh.value(m.ContentType)}
	for _, name := range sortedKeys(m.ExtraHeaders) {
		columns = append(columns, sh.value(m.ExtraHeaders[name]))
	}
	return columns
}

// headerValues are what a row has in its headerColumns.
type headerValues struct {
	extra  []string // the names of the extra headers
	values [][]byte
}

func newHeaderValues(m Mapping) headerValues {
	h := headerValues{values: make([][]byte, 2+len(m.ExtraHeaders))}
	if len(m.ExtraHeaders) > 0 {
		h.extra = sortedKeys(m.ExtraHeaders)
	}
	return h
}

func (h headerValues) targets() []any {
	targets := make([]any, len(h.values))
	for i := range targets {
		targets[i] = &h.values[i]
	}
	return targets
}

// parse returns the headers and the content type. A Content-Type header is no header of
// the event: every format carries the content type in its own way.
func (h headerValues) parse() (headers map[string]string, contentType string) {
	headers, contentType = parseHeaders(h.values[0]), "application/json"
	for i, name := range h.extra {
		if value := h.values[2+i]; len(value) > 0 {
			if headers == nil {
				headers = map[string]string{}
			}
			headers[name] = string(value)
		}
	}
	for name, value := range headers {
		if strings.EqualFold(name, "content-type") {
			if delete(headers, name); value != "" {
				contentType = value
			}
		}
	}
	if len(h.values[1]) > 0 {
		contentType = string(h.values[1])
	}
	return headers, contentType
}

// parseHeaders reads a JSON object. A value that is no text is taken in its JSON
// form, and NULL is no header.
func parseHeaders(text []byte) map[string]string {
	var raw map[string]json.RawMessage
	if len(text) == 0 || json.Unmarshal(text, &raw) != nil || len(raw) == 0 {
		return nil
	}
	headers := make(map[string]string, len(raw))
	for name, value := range raw {
		var s string
		switch {
		case string(value) == "null":
			continue
		case json.Unmarshal(value, &s) != nil:
			s = string(value)
		}
		headers[name] = s
	}
	return headers
}

// describe joins the headers and further texts, each behind its length.
func (h headerValues) describe(texts ...string) []byte {
	all := make([]byte, 0, 128)
	for _, text := range texts {
		all = append(binary.AppendUvarint(all, uint64(len(text))), text...)
	}
	for _, value := range h.values {
		all = append(binary.AppendUvarint(all, uint64(len(value))), value...)
	}
	return all
}

// seal sets the digest of a row whose payload has been read. A settlement reads the row
// again, and marks it only if the digest is the same.
func (f *found) seal() {
	hash := sha256.New()
	hash.Write(f.about)
	if f.Payload != nil {
		hash.Write([]byte{1})
		hash.Write(f.Payload)
	}
	var sum [sha256.Size]byte
	f.Digest, f.about = binary.BigEndian.Uint64(hash.Sum(sum[:0]))|1, nil
}
