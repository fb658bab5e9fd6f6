package config

import (
	"reflect"
	"strings"
	"testing"
)

func TestPublishTimeout_IsChosenOnlyIfItIsSet(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"relay: {lease: 20s}": "0s", "relay: {publish_timeout: 5s}": "5s"} {
		tree, err := parseYAML([]byte(text + "\nbrokers: [{url: https://hooks.example.com}]"))
		if err != nil {
			t.Fatal(err)
		}
		c := new(Config)
		decode(tree, reflect.ValueOf(c).Elem(), "", &Problems{})
		printed, err := c.YAML()
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Relay.ChosenPublishTimeout().String(); got != want || strings.Contains(string(printed), "publish_timeout") != (want != "0s") {
			t.Errorf("%s gives %s, and is printed as\n%s", text, got, printed)
		}
	}
}
