package handlerstream

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/destination"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/vectors"
	"github.com/postrider/postrider/relay"
)

type vector struct {
	Name, Sender, Output string
	Bytes                vectors.Text
	Broken               bool
	Heads                []*message
	Events               []struct {
		ID, Source, Topic, Type string
		Key                     vectors.Text
		Payload                 *vectors.Text
		Headers                 map[string]string
		Created                 time.Time
		Generation              json.Number
		ContentType             string      `json:"content_type"`
		SchemaVersion           json.Number `json:"schema_version"`
		SubjectVersion          string      `json:"subject_version"`
	}
}

func readAll(in io.Reader) (heads []*message, broken bool) {
	heads = []*message{}
	for r := newReader(in); ; {
		m, err := r.next()
		if err != nil {
			return heads, errors.Is(err, errBroken)
		}
		heads = append(heads, m)
	}
}

func TestVectors(t *testing.T) {
	for _, v := range vectors.Load[vector](t, "frames.json") {
		if v.Sender == "application" {
			heads, broken := readAll(strings.NewReader(string(v.Bytes)))
			if !reflect.DeepEqual(heads, v.Heads) || broken != v.Broken {
				t.Errorf("%s: read %v, broken: %t", v.Name, heads, broken)
			}
		}
		for _, given := range v.Events {
			e := relay.Event{Database: "shop", Destination: destination.EscapeURLToken(given.Topic), ContentType: given.ContentType}
			e.Headers = map[string]string{
				"ce-specversion": "1.0", "ce-id": given.ID, "ce-source": given.Source, "ce-type": given.Type, "ce-subject": string(given.Key),
				"ce-time": given.Created.Format(time.RFC3339Nano), "ce-generation": given.Generation.String(),
				"ce-dataschemaversion": given.SchemaVersion.String(), "ce-subjectversion": given.SubjectVersion,
			}
			for name, value := range given.Headers {
				e.Headers[name[:1]+strings.ToUpper(name[1:])] = value
			}
			if given.Payload != nil {
				e.Payload = []byte(*given.Payload)
			}
			r, err := newRequest(&e, brokerapi.Attempt{})
			testutil.Must(t, err)
			if !bytes.Contains([]byte(v.Bytes), appendFrame(nil, r.head, r.body)) {
				t.Errorf("%s: wrote %s", v.Name, r.head)
			}
		}
	}
}

func FuzzReader(f *testing.F) {
	for _, v := range vectors.Load[vector](f, "frames.json") {
		if v.Sender == "application" {
			f.Add([]byte(v.Bytes), uint(len(v.Bytes)-1))
		}
	}
	f.Fuzz(func(t *testing.T, stream []byte, cut uint) {
		heads, broken := readAll(bytes.NewReader(stream))
		split, splitBroken := readAll(iotest.OneByteReader(bytes.NewReader(stream)))
		if !reflect.DeepEqual(heads, split) || broken != splitBroken {
			t.Fatalf("byte by byte, %v becomes %v", heads, split)
		}
		first, cutBroken := readAll(bytes.NewReader(stream[:min(cut, uint(len(stream)))]))
		if !reflect.DeepEqual(first, heads[:len(first)]) || cutBroken && !broken {
			t.Fatalf("cut at %d, %v becomes %v, broken: %t", cut, heads, first, cutBroken)
		}
	})
}

func FuzzAppendString(f *testing.F) {
	f.Add("é \"\\\x00\xff\ufffd\xed\xa0\x80😀")
	f.Fuzz(func(t *testing.T, text string) {
		var got string
		testutil.Must(t, json.Unmarshal(appendString(nil, text), &got))
		if want := string([]rune(text)); got != want { // package json reads a lone surrogate as U+FFFD
			t.Errorf("%q, want %q", got, want)
		}
	})
}

func FuzzDeliveredCall(f *testing.F) {
	for _, name := range []string{"0af9", "job-0af9", "", `0\u0061`, `a","call":"b`, "a\xffb"} {
		f.Add([]byte(`{"call":"` + name + `","kind":"delivered"}`))
	}
	f.Fuzz(func(t *testing.T, head []byte) {
		call, ok := deliveredCall(head)
		if !ok {
			return
		}
		var decoded message
		testutil.Must(t, json.Unmarshal(head, &decoded))
		if !reflect.DeepEqual(decoded, message{Kind: kindDelivered, Call: call}) {
			t.Errorf("read the call %q, but the decoder reads %+v", call, decoded)
		}
	})
}
