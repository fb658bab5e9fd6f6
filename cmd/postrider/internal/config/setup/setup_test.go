package setup

import (
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestEndpoint_KeepsSecretsOutOfTheFile(t *testing.T) {
	for _, url := range []string{
		"postgres://u:pw@h/d", "postgres://u:p@ss@h/d", "postgres://u:p/w@h/d", "postgres://u:p%w@h/d", "postgres://u:12#w@h/d",
		"postgres://h/d?password=pw", "postgres://h/d?sslpassword=pw", "mysql://u:pw@h/d", "host=h password=pw", "host=::1 password=pw", "u:pw@tcp(h)/d",
	} {
		if got := Database(Given{URL: url}, nil); got != (Endpoint{Variable: "POSTRIDER_DATABASE", Unset: true}) {
			t.Errorf("%s: %+v", url, got)
		}
	}
	for _, url := range []string{"nats://token@h", "nats://a,nats://u:pw@b", "redis://:pw@h", "kafka://h?sasl_password=pw", "https://h/hook/token"} {
		if got := Broker(Given{URL: url}, nil); got != (Endpoint{Variable: "BROKER_URL", Unset: true}) {
			t.Errorf("%s: %+v", url, got)
		}
	}
}

func TestEndpoint_WritesAURLWithoutSecrets(t *testing.T) {
	for _, url := range []string{"postgres://u@h/d?sslmode=disable", "mysql://root@h/d", "sqlite:app.db", "sqlite:///my files/app.db"} {
		if got := Database(Given{URL: url}, nil); got != (Endpoint{URL: url}) {
			t.Errorf("%s: %+v", url, got)
		}
	}
	for _, url := range []string{"nats://a:4222,nats://b", "nats://a:4222,b:4222", "stdout:", "file:out", "nats://h?create_stream=true"} {
		if got := Broker(Given{URL: url}, nil); got != (Endpoint{URL: url}) {
			t.Errorf("%s: %+v", url, got)
		}
	}
}

func TestEndpoint_UsesTheVariableThatHoldsTheURL(t *testing.T) {
	const url = "postgres://u:pw@h/d"
	for want, env := range map[string][]string{
		"DATABASE_URL":       {"_=" + url, "A=other", "APP_DB=" + url, "DATABASE_URL=" + url},
		"TYPED":              {"TYPED=jdbc"},
		"POSTRIDER_DATABASE": {"A=" + url, "POSTRIDER_DATABASE=" + url},
	} {
		if got := Database(Given{URL: url, Typed: "jdbc"}, env); got != (Endpoint{Variable: want}) {
			t.Errorf("%v: %+v", env, got)
		}
	}
	for _, want := range []string{"NATS_URL", "BROKER_URL"} {
		const url = "nats://token@h"
		if got := Broker(Given{URL: url}, []string{"A=" + url, want + "=" + url}); got != (Endpoint{Variable: want}) {
			t.Errorf("%s: %+v", want, got)
		}
	}
	if got := Database(Given{URL: url, File: "url.txt"}, nil); got != (Endpoint{File: "url.txt"}) {
		t.Errorf("a file: %+v", got)
	}
}

func TestFile_QuotesValuesAndItsCommentedSettingsAreYAML(t *testing.T) {
	const odd = "a: \"b\" #c\\ é\n${D}"
	text := File{Database: Endpoint{URL: odd}, Broker: Endpoint{File: odd}, Schema: odd, Prefix: "no", NATS: true}.Render()
	var tree map[string]any
	if err := yaml.Unmarshal(regexp.MustCompile(`(?m)^( *)# ((  )*(- )?[a-z_]+:)`).ReplaceAll(text, []byte("$1$2")), &tree); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	database, broker := tree["databases"].([]any)[0].(map[string]any), tree["brokers"].([]any)[0].(map[string]any)
	want := strings.ReplaceAll(odd, "$", "$$")
	if database["url"] != want || database["schema"] != want || database["prefix"] != "no" || broker["url_file"] != want ||
		broker["options"] == nil || tree["routes"] == nil {
		t.Errorf("%v\n%s", tree, text)
	}
}
