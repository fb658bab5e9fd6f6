package advice

import (
	"strings"
	"testing"
)

func TestScope_CompletesTheCommandsOfAHint(t *testing.T) {
	s := Scope{Config: "my b.yaml", Only: "shop"}
	for hint, want := range map[string]string{
		`see the "log"`:                                  `see the "log"`,
		`"postrider relay"`:                              `"postrider relay --config 'my b.yaml'"`,
		`"postrider status --only x"`:                    `"postrider status --only x --config 'my b.yaml'"`,
		`"postrider retry", or "postrider skip"`:         `"postrider retry FLAGS", or "postrider skip FLAGS"`,
		`"postrider skip --id 'it'\''s --only "a"'" now`: `"postrider skip --id 'it'\''s --only "a"' FLAGS" now`,
	} {
		if got, want := s.Hint(hint), strings.ReplaceAll(want, "FLAGS", "--config 'my b.yaml' --only shop"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestDatabaseArgument_ShowsNoSecret(t *testing.T) {
	for url, shown := range map[string]bool{
		"sqlite:/data/app.db": true, "@/run/secrets/url": true, "postgres://app@db:5432/shop?sslmode=disable": true,
		"postgres://app:secret@db/shop": false, "postgres://db/shop?password=secret": false, "postgres://app:secretdb/shop": false,
		"host=db password=secret": false, "app:secret@tcp(db)/shop": false, "sqlite:app.db?_key=secret": false,
	} {
		if got := DatabaseArgument(url); got != map[bool]string{true: url, false: URLPlaceholder}[shown] {
			t.Errorf("%s becomes %s", url, got)
		}
	}
}

func TestSteps_NameASchemaOfOneOfSeveralDatabases(t *testing.T) {
	got := Scope{Only: "shop"}.Steps(`"postrider migrate up"; ` + RetryOrSkip(Event{ID: "7", Schema: "my tenant", Branch: "mail"}))
	for _, want := range []string{
		`"postrider migrate up"`, `"postrider skip --id 7 --only shop/'my tenant' --branch mail"`, `"postrider retry --all --only shop/'my tenant'"`,
	} {
		if !strings.Contains(got, want) {
			t.Errorf("want %s in %s", want, got)
		}
	}
}

func TestCancel_NeverTakesATopicForAPattern(t *testing.T) {
	if line, hint := CancelTopicLine("a*", "b"), StrandedCopies("a*", "b"); line != nil || strings.Contains(hint, "a*") {
		t.Errorf("%q, %s", line, hint)
	}
}
