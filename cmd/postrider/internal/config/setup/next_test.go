package setup

import (
	"strings"
	"testing"
)

func TestNext_PrintsForTheShellsOfWindows(t *testing.T) {
	next := Next{Windows: true, Topic: "orders", Config: `C:\My shop\relay.yaml`}
	next.File.Broker = Endpoint{Variable: "BROKER_URL", Unset: true}
	for _, want := range []string{
		`set "BROKER_URL=<the broker URL>"`,
		`$env:BROKER_URL = '<the broker URL>'`,
		`  postrider write --topic orders --payload 42 --config "C:\My shop\relay.yaml"` + "\n",
	} {
		if !strings.Contains(next.String(), want) {
			t.Errorf("%s is missing in:\n%s", want, next)
		}
	}
}
