package kafka

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/internal/protocol/replaymark"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// attributePrefix begins the names of CloudEvents attributes, as its binding for
// Kafka has it.
const attributePrefix = "ce_"

const headerContentType = "content-type"

// A record batch, version 2 of Kafka's format: a head of 61 bytes, then records
// with lengths as varints. Positions in the head:
const (
	atLength     = 8
	atEpoch      = 12
	atMagic      = 16
	atCRC        = 17
	atAttributes = 21
	atLastOffset = 23
	atFirstTime  = 27
	atMaxTime    = 35
	atProducer   = 43
	atSequence   = 53
	atCount      = 57
	headSize     = 61
)

// span has the first and the greatest timestamp of a batch, in milliseconds.
type span struct{ first, latest int64 }

// appendRecord appends the i-th event as the offset-th record of a batch. delay is its
// timestamp minus the batch's first.
func (c *call) appendRecord(dst []byte, i int32, offset int, delay int64) []byte {
	// The length comes first and is known last: leave room for the longest one,
	// and close the gap.
	start := len(dst)
	dst = append(dst, make([]byte, binary.MaxVarintLen32)...)
	dst = append(dst, 0) // attributes
	dst = binary.AppendVarint(binary.AppendVarint(dst, delay), int64(offset))
	if c.records == nil {
		dst = appendEvent(dst, &c.events[i])
	} else {
		dst = c.records[i].appendTo(dst)
	}
	size := len(dst) - start - binary.MaxVarintLen32
	n := binary.PutVarint(dst[start:], int64(size))
	copy(dst[start+n:], dst[start+binary.MaxVarintLen32:])
	return dst[:start+n+size]
}

// appendEvent appends the key, the value and the headers of an event. Nothing in it
// is encoded: Kafka carries any bytes in keys, values and headers. An empty key is
// none, and a nil payload is null, which is what compaction takes as a removal.
func appendEvent(dst []byte, e *relay.Event) []byte {
	if e.Key == "" {
		dst = binary.AppendVarint(dst, -1)
	} else {
		dst = appendText(dst, e.Key)
	}
	dst = appendBytes(dst, e.Payload)
	own := replaymark.Headers(e)
	headers := len(own)
	if e.ContentType != "" {
		headers++
	}
	dst = binary.AppendVarint(dst, int64(headers))
	for name, value := range own {
		if wire.IsAttribute(name) {
			dst = binary.AppendVarint(dst, int64(len(name)))
			dst = append(append(dst, attributePrefix...), name[len(attributePrefix):]...)
		} else {
			dst = appendText(dst, name)
		}
		dst = appendText(dst, value)
	}
	if e.ContentType != "" {
		dst = appendText(appendText(dst, headerContentType), e.ContentType)
	}
	return dst
}

func appendBytes(dst, b []byte) []byte {
	if b == nil {
		return binary.AppendVarint(dst, -1)
	}
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}

func appendText(dst []byte, s string) []byte {
	return append(binary.AppendVarint(dst, int64(len(s))), s...)
}

// seal fills in the head of a batch, after its records were compressed.
func seal(raw []byte, records int, times span, p producer, sequence int32, compressor kgo.Compressor) []byte {
	var attributes uint16
	if compressor != nil {
		var packed bytes.Buffer
		if out, codec := compressor.Compress(&packed, raw[headSize:]); codec > 0 && len(out) < len(raw)-headSize {
			attributes = uint16(codec)
			raw = append(raw[:headSize], out...)
		}
	}
	clear(raw[:headSize])
	put := binary.BigEndian
	put.PutUint32(raw[atLength:], uint32(len(raw)-atEpoch))
	put.PutUint32(raw[atEpoch:], ^uint32(0)) // the broker's to fill in
	raw[atMagic] = 2
	put.PutUint16(raw[atAttributes:], attributes)
	put.PutUint32(raw[atLastOffset:], uint32(records-1))
	put.PutUint64(raw[atFirstTime:], uint64(times.first))
	put.PutUint64(raw[atMaxTime:], uint64(times.latest))
	put.PutUint64(raw[atProducer:], uint64(p.id))
	put.PutUint16(raw[atProducer+8:], uint16(p.epoch))
	put.PutUint32(raw[atSequence:], uint32(sequence))
	put.PutUint32(raw[atCount:], uint32(records))
	put.PutUint32(raw[atCRC:], crc32.Checksum(raw[atAttributes:], crc32.MakeTable(crc32.Castagnoli)))
	return raw
}

// Headers gives a record's headers back as the relay was given them: attributes
// under "ce-", without the content type. For consumers.
func Headers(r *kgo.Record) map[string]string {
	out := make(map[string]string, len(r.Headers))
	for _, h := range r.Headers {
		if h.Key == headerContentType {
			continue
		}
		name := h.Key
		if attribute, ok := strings.CutPrefix(name, attributePrefix); ok {
			name = "ce-" + attribute
		}
		out[name] = string(h.Value)
	}
	return out
}

// ContentType gives a record's content type back; "" for a tombstone.
func ContentType(r *kgo.Record) string {
	for _, h := range r.Headers {
		if h.Key == headerContentType {
			return string(h.Value)
		}
	}
	return ""
}
