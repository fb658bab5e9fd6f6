package waitnote

import (
	"testing"
	"time"
)

func TestNote_ReplacesTheOneBefore(t *testing.T) {
	t.Parallel()
	held := time.Date(2026, 1, 2, 3, 4, 5, 6e6, time.UTC)
	first, second := Note{held.Add(time.Hour), held}, Note{held.Add(time.Hour), held.Add(time.Hour - time.Second)}
	for _, cause := range []string{"failed once without using an attempt: 429 $1", "failed 12 times without using an attempt: 503"} {
		if got, rest, ok := Cut(second.Write(first.Write(cause))); !ok || got != second || rest != cause {
			t.Errorf("%q: %v, %q, %v", cause, got, rest, ok)
		}
	}
	if !first.Due().Equal(held.Add(Step)) || !second.Due().Equal(second.Until) {
		t.Errorf("due at %v and %v", first.Due(), second.Due())
	}
}

func TestCut_TakesNoOtherTextForANote(t *testing.T) {
	t.Parallel()
	const cause = "failed once without using an attempt: "
	noted := Note{time.Now(), time.Now()}.Write(cause + "429")
	for _, text := range []string{"", cause + "429", cause + "answered 500: " + noted, cause + "asked to wait until 2026-13-02T03:04:05.000Z (held at 2026-01-02T03:04:05.000Z): "} {
		if _, rest, ok := Cut(text); ok || rest != text {
			t.Errorf("%q: %q, %v", text, rest, ok)
		}
	}
}
