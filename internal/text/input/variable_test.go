package input

import (
	"strings"
	"testing"
)

func TestReadSecret_TakesAVariable(t *testing.T) {
	t.Setenv("TOKEN", `"s3cret"`)
	if got, err := ReadSecret("env:TOKEN"); got != "s3cret" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
	if _, err := ReadSecret("env:POSTRIDER_UNSET"); err == nil || !strings.Contains(err.Error(), "POSTRIDER_UNSET: the variable is not set") {
		t.Error(err)
	}
}
