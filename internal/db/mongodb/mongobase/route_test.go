package mongobase

import (
	"context"
	"testing"
)

func TestRouter_TellsServersApartByHostsAndOptions(t *testing.T) {
	for url, want := range map[string]string{
		"mongodb://a:1,b:2/shop?replicaSet=rs":               "mongodb://a:1,b:2?replicaSet=rs",
		"mongodb://ann:p%40ss@a:1,b:2/billing?replicaSet=rs": "mongodb://a:1,b:2?replicaSet=rs",
		"mongodb+srv://a/shop?appName=x@y":                   "mongodb+srv://a?appName=x@y",
		"mongodb://ann:p?ss@a/shop":                          "mongodb://a?",
	} {
		route := Router(func(context.Context) (string, error) { return url, nil })(t.Context())
		if route.Address != want {
			t.Errorf("%s has the address %s, want %s", url, route.Address, want)
		}
	}
}
