package adopted

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"

	"github.com/postrider/postrider/store/internal/limits"
)

// headerParts are the JSON object of headers, the content type, and each extra header
// in the order of their names.
func (sh *shape) headerParts() []part {
	m := sh.s.cfg.Mapping
	parts := []part{sh.headers(), sh.valuePart(m.ContentType)}
	for _, name := range sortedKeys(m.ExtraHeaders) {
		parts = append(parts, sh.valuePart(m.ExtraHeaders[name]))
	}
	return parts
}

// headerValues are what a row has in its headerParts.
type headerValues struct {
	extra   []string // the names of the extra headers
	values  [][]byte
	lengths []int64 // as far as the server has measured them
}

func newHeaderValues(m Mapping) headerValues {
	h := headerValues{values: make([][]byte, 2+len(m.ExtraHeaders))}
	h.lengths = make([]int64, len(h.values))
	if len(m.ExtraHeaders) > 0 {
		h.extra = sortedKeys(m.ExtraHeaders)
	}
	return h
}

func (h headerValues) targets() []any {
	targets := make([]any, 0, 2*len(h.values))
	for i := range h.values {
		targets = append(targets, &h.values[i], &h.lengths[i])
	}
	return targets
}

// largest is the size of the largest value, whether it was sent or not.
func (h headerValues) largest() (n int64) {
	for i, value := range h.values {
		n = max(n, h.lengths[i], int64(len(value)))
	}
	return n
}

// parse returns the headers, the content type and Row.Flaw. A Content-Type header is no header
// of the event: every format carries the content type in its own way.
func (h headerValues) parse(e extent) (headers map[string]string, contentType, flaw string) {
	read := limits.Headers
	if e.allHeaders {
		read = limits.AllHeaders
	}
	headers, flaw = read(h.values[0], limits.NullAsAbsent)
	contentType = "application/json"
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
	return headers, contentType, flaw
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
