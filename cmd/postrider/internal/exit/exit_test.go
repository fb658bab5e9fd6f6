package exit

import (
	"errors"
	"io"
	"testing"
)

func TestMistake_MarksOnlyAnError(t *testing.T) {
	if err := Mistake(nil); err != nil {
		t.Errorf("Mistake(nil) = %#v, want nil", err)
	}
	if err := Mistake(io.EOF); !IsMistake(err) || !errors.Is(err, io.EOF) {
		t.Errorf("Mistake(io.EOF) = %#v, want a mistake that wraps it", err)
	}
}
