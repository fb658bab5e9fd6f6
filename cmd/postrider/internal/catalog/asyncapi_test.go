//go:build unix

package catalog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestAsyncAPI_ItsParserAcceptsTheFileAndAValidatorEveryEvent(t *testing.T) {
	tier.Full(t)
	modules := testenv.Cached(t, "asyncapi/node_modules")
	var all []event
	add := func(events []event) {
		typ := "type-" + letters(len(all))
		for _, e := range events {
			e.typ = typ
			if e.topic == "" {
				e.topic = "tenant-7/a {b}?#%/ü.17"
			}
			all = append(all, e)
		}
	}
	for seed := range uint64(60) {
		add(application(seed, []int{1, 5, 30}[seed%3]))
	}
	add(events(deepObject(40), deepObject(3)))
	add(events(wideObject(300, "1"), `{"zz":"x"}`))
	add(events(`{"17":`+wideObject(300, "1")+`,"s":""}`, `{"18":{"pp":"x"}}`))
	add(events(`{"$id":"x","$ref":"#/y","properties":{"type":1,"x":""}}`, `[1,"a",null]`, `null`))
	payloads := map[string][]json.RawMessage{}
	for _, e := range all {
		payloads[e.typ] = append(payloads[e.typ], json.RawMessage(e.payload))
	}
	described := slices.Concat(all, otherPayloads)
	strictFile, err := strictly(t, described).Describe().AsyncAPI()
	testutil.Must(t, err)
	for _, file := range [][]byte{fileOf(t, described), strictFile} {
		input, err := json.Marshal(map[string]any{"document": string(file), "payloads": payloads})
		testutil.Must(t, err)

		cmd := exec.CommandContext(t.Context(), "node", "testdata/asyncapi/validate.cjs")
		cmd.Env = append(os.Environ(), "NODE_PATH="+modules)
		cmd.Stdin = bytes.NewReader(input)
		output, err := cmd.CombinedOutput()
		if err != nil || string(output) != fmt.Sprintf("%d valid events\n", len(all)) {
			t.Errorf("%v: %.4000s", err, output)
		}
	}
}
