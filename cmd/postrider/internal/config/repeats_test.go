package config

import "testing"

func TestUnrepeatable_NamesTheSetting(t *testing.T) {
	cfg := Config{Routes: []Route{{Sending: Sending{Broker: "inbox"}}, {Database: "shop", Sending: Sending{Broker: "inbox", Resolve: "query"}}}}
	for _, test := range []struct {
		database     Database
		broker, want string
	}{
		{Database{Name: "a", Retention: 1}, "inbox", ""},
		{Database{Name: "a"}, "inbox", "retention"},
		{Database{Name: "a"}, "other", ""},
		{Database{Name: "a", Retention: 1, History: "head"}, "inbox", "history"},
		{Database{Name: "shop", Retention: 1}, "inbox", "resolve"},
	} {
		if got := cfg.Unrepeatable(test.database, test.broker); got != test.want {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}
