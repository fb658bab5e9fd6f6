package outbox

import (
	"regexp"
	"strings"
	"testing"
)

func TestPrint_GooseShowsPlainDDLToOtherParsers(t *testing.T) {
	comment := regexp.MustCompile(`(?s:/\*.*?\*/)|--.*`)
	parsed := func(f Format) string {
		var text strings.Builder
		if err := Print(&text, f, Postgres, Names{}, MigrationOptions{}); err != nil {
			t.Fatal(err)
		}
		return comment.ReplaceAllString(text.String(), "")
	}
	goose, plain := parsed(FormatGoose), parsed(FormatAtlas)
	for _, words := range []string{"DO $", "END $", "CREATE TABLE", "CREATE FUNCTION"} {
		if got, want := strings.Count(goose, words), strings.Count(plain, words); got != want || got == 0 {
			t.Errorf("%q occurs %d times outside comments, want %d", words, got, want)
		}
	}
}
