package mysql

import (
	"strings"
	"testing"
)

func TestParseDSN_KeepsTheReasonAndNoValue(t *testing.T) {
	t.Parallel()
	for dsn, want := range map[string]string{
		"app@tcp(db)/shop?tls=hunter2":       "unknown config name",
		"app@tcp(db)/shop?loc=hunter2":       "unknown time zone",
		"app@tcp(db)/shop?parseTime=hunter2": "invalid bool value",
		"app:hunter2@tcp(db)":                "missing the slash",
	} {
		if _, err := parseDSN(dsn); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v, want %q", dsn, err, want)
		}
	}
}
