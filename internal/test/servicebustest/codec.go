package servicebustest

import (
	"encoding/binary"
	"io"
	"slices"

	"github.com/Azure/go-amqp"
)

// The client library does not export its frames. A performative is a list, so the mock splits
// it into encoded values, and has the library decode those as the body of a message.

// value is an encoded AMQP value.
type value []byte

const nullCode = 0x40

func null() value { return value{nullCode} }

// The descriptors of performatives and other composite types.
const (
	open, begin, attach, flow, transfer, disposition, detach, end, closing = 0x10, 0x11, 0x12, 0x13, 0x14, 0x15, 0x16, 0x17, 0x18

	errorType, accepted, rejected, released, modified, source = 0x1d, 0x24, 0x25, 0x26, 0x27, 0x28
	saslMechanisms, saslInit, saslOutcome                     = 0x40, 0x41, 0x44
	amqpValue                                                 = 0x77
)

// encode encodes a Go value, and passes an encoded one through.
func encode(v any) value {
	switch v := v.(type) {
	case nil:
		return null()
	case value:
		return v
	}
	body, err := (&amqp.Message{Value: v}).MarshalBinary()
	if err != nil {
		panic(err)
	}
	return body[3:]
}

func (v value) decode() any {
	var m amqp.Message
	if err := m.UnmarshalBinary(slices.Concat([]byte{0, 0x53, amqpValue}, v)); err != nil {
		panic(err)
	}
	return m.Value
}

// compound encodes a list (0xd0) or a map (0xd1).
func compound(code byte, items ...any) value {
	var body []byte
	for _, item := range items {
		body = append(body, encode(item)...)
	}
	out := binary.BigEndian.AppendUint32([]byte{code}, uint32(len(body)+4))
	return append(binary.BigEndian.AppendUint32(out, uint32(len(items))), body...)
}

func composite(descriptor byte, fields ...any) value {
	return append(value{0, 0x53, descriptor}, compound(0xd0, fields...)...)
}

func dictionary(keysAndValues ...any) value { return compound(0xd1, keysAndValues...) }

func failure(condition amqp.ErrCond, text string) value {
	return composite(errorType, amqp.Symbol(condition), text)
}

// size returns the length of the first value in b. The high half of a type code gives its width.
func size(b []byte) int {
	switch width := b[0] >> 4; width {
	case 0:
		descriptor := 1 + size(b[1:])
		return descriptor + size(b[descriptor:])
	case 0x4:
		return 1
	case 0xa, 0xc, 0xe:
		return 2 + int(b[1])
	case 0xb, 0xd, 0xf:
		return 5 + int(binary.BigEndian.Uint32(b[1:]))
	default:
		return 1 + 1<<(width-5)
	}
}

// fields are the items of a list or a map.
type fields []value

// split returns the descriptor of a composite value, or 0, and its items.
func (v value) split() (descriptor byte, items fields) {
	if v[0] == 0 {
		descriptor, v = v[2], v[3:]
	}
	switch v[0] {
	case 0xc0, 0xc1:
		v = v[3:]
	case 0xd0, 0xd1:
		v = v[9:]
	default:
		return descriptor, nil
	}
	for len(v) > 0 {
		n := size(v)
		items, v = append(items, v[:n]), v[n:]
	}
	return descriptor, items
}

func (f fields) at(i int) value {
	if i >= len(f) {
		return null()
	}
	return f[i]
}

func (f fields) has(i int) bool { return f.at(i)[0] != nullCode }

func (f fields) list(i int) fields {
	_, items := f.at(i).split()
	return items
}

// get decodes an item, and returns the zero value for a null.
func get[T any](f fields, i int) T {
	v, _ := f.at(i).decode().(T)
	return v
}

// readFrame skips heartbeats.
func readFrame(r io.Reader) (channel uint16, body value, payload []byte, err error) {
	for {
		var header [8]byte
		if _, err := io.ReadFull(r, header[:]); err != nil {
			return 0, nil, nil, err
		}
		rest := make([]byte, binary.BigEndian.Uint32(header[:])-8)
		if _, err := io.ReadFull(r, rest); err != nil {
			return 0, nil, nil, err
		}
		if len(rest) > 0 {
			n := size(rest)
			return binary.BigEndian.Uint16(header[6:]), rest[:n], rest[n:], nil
		}
	}
}

func frame(sasl bool, channel uint16, body value, payload []byte) []byte {
	out := append(binary.BigEndian.AppendUint32(nil, uint32(8+len(body)+len(payload))), 2, 0)
	if sasl {
		out[5] = 1
	}
	return slices.Concat(binary.BigEndian.AppendUint16(out, channel), body, payload)
}
