package handlerstream

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/postrider/postrider/internal/contract/stored/selfreport"
)

// A frame is the sizes of its head and its body, in four bytes each, and then the two. The head is a
// JSON object.
const (
	sizesBytes = 8
	// maxHeadBytes is below what four bytes of any text spell, so a stray line is no frame.
	maxHeadBytes = 64 << 20
	maxBodyBytes = 1<<31 - 1
)

// The kinds of an application's frames. All but the first two are outcomes.
const (
	kindStart       = "start"
	kindStop        = "stop"
	kindDelivered   = "delivered"
	kindFailed      = "failed"
	kindRetryLater  = "retry_later"
	kindNeverRetry  = "never_retry"
	kindUnforwarded = "unforwarded"
	kindAborted     = "aborted"
)

var errBroken = errors.New("the application sent a broken frame")

// message is the head of an application's frame, which has no body.
type message struct {
	Kind string `json:"kind"`

	// The fields of a start.
	Concurrency    int                   `json:"concurrency"`
	JobConcurrency int                   `json:"job_concurrency"`
	Ahead          bool                  `json:"ahead"`
	Running        []string              `json:"running"`
	Types          []selfreport.TypeRule `json:"types"`

	// The fields of an outcome.
	Call         string  `json:"call"`
	Class        string  `json:"class"`
	Cause        string  `json:"cause"`
	DelaySeconds float64 `json:"delay"`
	Timeout      bool    `json:"timeout"`
	Guess        bool    `json:"guess"`
}

func (m *message) validate() error {
	switch m.Kind {
	case kindStop:
	case kindStart:
		if m.Concurrency < 1 {
			return fmt.Errorf("%w: a concurrency below 1", errBroken)
		}
	case kindDelivered, kindFailed, kindRetryLater, kindNeverRetry, kindUnforwarded, kindAborted:
		if m.Call == "" {
			return fmt.Errorf("%w: an outcome without a call", errBroken)
		}
	default:
		return fmt.Errorf("%w: an unknown kind", errBroken)
	}
	return nil
}

// reader reads an application's frames, as many with one system call as have arrived.
type reader struct {
	in    *bufio.Reader
	sizes [sizesBytes]byte
	head  bytes.Buffer
}

func newReader(in io.Reader) *reader { return &reader{in: bufio.NewReaderSize(in, 64<<10)} }

// next returns [errBroken], or the input's error. A frame that is cut off is not broken, because
// an application can end at any moment. No error quotes the input.
func (r *reader) next() (*message, error) {
	if _, err := io.ReadFull(r.in, r.sizes[:]); err != nil {
		return nil, err
	}
	head, body := binary.BigEndian.Uint32(r.sizes[:]), binary.BigEndian.Uint32(r.sizes[4:])
	if head > maxHeadBytes || body > 0 {
		return nil, fmt.Errorf("%w: impossible sizes", errBroken)
	}
	r.head.Reset()
	if _, err := io.CopyN(&r.head, r.in, int64(head)); err != nil {
		return nil, err
	}
	m := new(message)
	if call, ok := deliveredCall(r.head.Bytes()); ok {
		m.Kind, m.Call = kindDelivered, call
	} else if json.Unmarshal(r.head.Bytes(), m) != nil {
		return nil, fmt.Errorf("%w: its head is not the expected JSON", errBroken)
	}
	if err := m.validate(); err != nil {
		return nil, err
	}
	return m, nil
}

// deliveredCall reads the usual outcome as the libraries spell it, at a tenth of the decoder's cost.
func deliveredCall(head []byte) (call string, ok bool) {
	name, begins := bytes.CutPrefix(head, []byte(`{"call":"`))
	name, ends := bytes.CutSuffix(name, []byte(`","kind":"delivered"}`))
	if !begins || !ends || len(bytes.Trim(name, jobPrefix+"0123456789abcdef")) > 0 {
		return "", false
	}
	return string(name), true
}

func appendFrame(to, head, body []byte) []byte {
	to = binary.BigEndian.AppendUint32(to, uint32(len(head)))
	to = binary.BigEndian.AppendUint32(to, uint32(len(body)))
	to = append(to, head...)
	return append(to, body...)
}
