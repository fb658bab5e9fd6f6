package avroconverter

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connect"
	"github.com/postrider/postrider/internal/test/testutil"
)

// recorded is a line of testdata/converted.jsonl: what Confluent's AvroConverter 7.6 made of the
// data that JsonConverter writes as Connect. Schema is empty for null.
type recorded struct {
	Connect, Schema, Data           string
	OmitMetadata, ScrubNames, Fails bool
}

// tokens makes schemas comparable whatever their escapes, but not whatever their order.
func tokens(text string) (all []json.Token) {
	for in := json.NewDecoder(strings.NewReader(text)); ; {
		token, err := in.Token()
		if err != nil {
			return all
		}
		all = append(all, token)
	}
}

func TestConverter_AgreesWithConfluents(t *testing.T) {
	text, err := os.ReadFile("testdata/converted.jsonl")
	testutil.Must(t, err)
	for line := range strings.Lines(string(text)) {
		var want recorded
		testutil.Must(t, json.Unmarshal([]byte(line), &want))
		c := converter{settings: config.AvroConverter{OmitMetadata: want.OmitMetadata, ScrubNames: want.ScrubNames}}
		d, err := c.datumOf([]byte(want.Connect))
		if (err != nil) != want.Fails || err == nil && (hex.EncodeToString(d.Data) != want.Data || !slices.Equal(tokens(d.Text), tokens(want.Schema))) {
			t.Errorf("%s\n got %s %x, %v\nwant %s %s", want.Connect, d.Text, d.Data, err, want.Schema, want.Data)
		}
	}
}

func expanded(payload string, keep bool) []byte {
	data, ok := connect.Expansion{KeepNulls: keep, KeepEmptyArrays: keep}.Expand("payload", payload)
	if !ok {
		data = connect.Data{Schema: &connect.Schema{Type: connect.String}, Value: strings.ToValidUTF8(payload, "")}
	}
	return connect.AsJSONSchema.Convert(data, 0)
}

func TestConverter_BoundsItsCache(t *testing.T) {
	var c converter
	for i := range 40 {
		_, err := c.shapeOf([]byte(`{"type":"string"}` + strings.Repeat(" ", maxCachedBytes/4+i)))
		if testutil.Must(t, err); len(c.shapes) > 4 {
			t.Fatalf("%d schemas are cached", len(c.shapes))
		}
	}
}

func FuzzConverter(f *testing.F) {
	for _, payload := range []string{"text", `{"a":[{"b":1},{"c":[1.5]}],"d":null,"e":[]}`, `{"a-b":[[{"x":true}]],"a_b":1e999}`} {
		f.Add(payload, true)
	}
	f.Fuzz(func(t *testing.T, payload string, lenient bool) {
		c := converter{settings: config.AvroConverter{ScrubNames: lenient}}
		if d, err := c.datumOf(expanded(payload, lenient)); err == nil {
			_, err = d.Schema.Decode(d.Data)
			testutil.Must(t, err)
		}
	})
}
