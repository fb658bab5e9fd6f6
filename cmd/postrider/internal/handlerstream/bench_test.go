package handlerstream

import (
	"bytes"
	"io"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// acknowledger plays a library whose handler returns at once.
type acknowledger struct{ toRelay io.Writer }

func (a acknowledger) Write(frames []byte) (int, error) {
	var outcomes []byte
	for _, rest := range bytes.Split(frames, []byte(`"call":"`))[1:] {
		name, _, _ := bytes.Cut(rest, []byte(`"`))
		outcomes = appendFrame(outcomes, []byte(`{"call":"`+string(name)+`","kind":"delivered"}`), nil)
	}
	_, err := a.toRelay.Write(outcomes)
	return len(frames), err
}

func BenchmarkPublish(b *testing.B) {
	in, toRelay := io.Pipe()
	start := bytes.NewReader(appendFrame(nil, []byte(`{"kind":"start","concurrency":32}`), nil))
	s, err := Open(io.MultiReader(start, in), acknowledger{toRelay})
	testutil.Must(b, err)
	go s.Run(func() {})
	b.Cleanup(func() { testutil.Must(b, toRelay.Close()) })

	var ids atomic.Int64
	payload := []byte(strings.Repeat("0", 300))
	b.ReportAllocs()
	b.SetParallelism(16)
	b.RunParallel(func(pb *testing.PB) {
		headers := map[string]string{"ce-specversion": "1.0", "ce-source": "shop", "ce-type": "placed", "ce-time": "2026-01-02T03:04:05Z"}
		events := []relay.Event{{Topic: "orders", Destination: "orders", ContentType: "text/plain", Headers: headers, Payload: payload}}
		for pb.Next() {
			headers["ce-id"] = strconv.FormatInt(ids.Add(1), 10)
			if err := s.Publish(b.Context(), events)[0]; err != nil {
				b.Error(err)
			}
		}
	})
}
