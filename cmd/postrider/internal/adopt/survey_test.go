package adopt

import (
	"strings"
	"testing"
)

func TestSample_ReadsNoPayload(t *testing.T) {
	t.Parallel()
	for _, payload := range []string{"payload varchar(20)", "body text = ''", "SerializedEvent text", "inhalt text", "doc jsonb", "raw bytea", "last_error text"} {
		s := &sampler{Table: table("outbox", "id bigint", "status text", payload)}
		if got := s.expression(&s.Columns[2]); !strings.HasSuffix(got, "IS NOT NULL THEN '?' END") {
			t.Errorf("%s is read as %s", payload, got)
		}
		if got := s.expression(&s.Columns[1]); !strings.HasSuffix(got, `ELSE CAST("status" AS text) END`) {
			t.Errorf("the status is read as %s", got)
		}
	}
}

func TestSample_KeepsNoHeaderValue(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{`{"b": "secret", "a": 1}`: "a\nb", "secret": hidden, "[]": ""} {
		r := Row{"headers": value}
		if keepHeaderNames(r, "headers"); r["headers"] != want {
			t.Errorf("%s: %q, want %q", value, r["headers"], want)
		}
	}
}
