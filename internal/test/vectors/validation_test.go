package vectors

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/outboxtest"
)

// event is an event as the vectors write it.
type event struct {
	ID               outbox.ID
	Topic, Key, Type Text
	Payload          *Text
	ContentType      Text `json:"content_type"`
	Headers          Headers
	SchemaVersion    int       `json:"schema_version"`
	SubjectVersion   int64     `json:"subject_version,string"`
	AvailableAt      time.Time `json:"available_at"`
}

func (e *event) event() outbox.Event {
	return outbox.Event{
		ID: e.ID, Topic: string(e.Topic), Key: string(e.Key), Type: string(e.Type),
		Payload: e.Payload.Bytes(), ContentType: string(e.ContentType), Headers: e.Headers.Strings(),
		SchemaVersion: e.SchemaVersion, SubjectVersion: e.SubjectVersion, AvailableAt: e.AvailableAt,
	}
}

type limits struct {
	MaxPayload int `json:"max_payload"`
	MaxHeaders int `json:"max_headers"`
}

func (l limits) config() outbox.Config {
	return outbox.Config{MaxPayload: l.MaxPayload, MaxHeaders: l.MaxHeaders}
}

// refusal is an error as the vectors write it. The zero value is no error.
type refusal struct {
	Index               int
	Field, Code, Header string
}

// reasons has the pattern of the Go error's Reason for each code.
var reasons = map[string]string{
	"empty":             `^empty$`,
	"too_long":          `^\d+ bytes.*, at most \d+ are allowed$`,
	"not_utf8":          `^not UTF-8$`,
	"nul":               `^contains NUL$`,
	"control_character": `^contains a control character$`,
	"out_of_range":      `is not between|is negative$`,
	"name_empty":        `^empty name$`,
	"name_not_token":    `^name is not an HTTP token`,
	"name_reserved":     `^name is reserved`,
	"prefix_reserved":   `^prefix .* is reserved`,
	"name_duplicate":    `differs only in case$`,
	"value_not_utf8":    `^value is not UTF-8$`,
	"value_nul_cr_lf":   `^value contains NUL, CR or LF$`,
	"migration_syntax":  `migration tools read as syntax$`,
	"trailing_space":    `^ends in a space`,
	"taken":             `is the name of another table`,
}

func codeOf(reason string) string {
	for code, pattern := range reasons {
		if regexp.MustCompile(pattern).MatchString(reason) {
			return code
		}
	}
	return "no code for: " + reason
}

func TestValidation(t *testing.T) {
	t.Parallel()
	testValidation(t, func(t *testing.T, config outbox.Config, events []outbox.Event) (int, error) {
		w, err := outbox.NewWriter(outbox.Postgres, config)
		testutil.Must(t, err)
		var tx outboxtest.Recorder
		err = w.Write(t.Context(), &tx, events...)
		return len(tx.Events()), err
	})
}

// testValidation runs the cases on a writer. write returns the number of stored events.
func testValidation(t *testing.T, write func(*testing.T, outbox.Config, []outbox.Event) (int, error)) {
	for _, c := range Load[struct {
		Name   string
		Config limits
		Events []event
		Error  refusal
	}](t, "validation.json") {
		t.Run(c.Name, func(t *testing.T) {
			var events []outbox.Event
			for _, e := range c.Events {
				events = append(events, e.event())
			}
			var got refusal
			written := len(events)
			stored, err := write(t, c.Config.config(), events)
			if invalid, ok := errors.AsType[*outbox.ValidationError](err); ok {
				got, written, err = refusalOf(t, invalid), 0, nil
			}
			testutil.Must(t, err)
			if got != c.Error || stored != written {
				t.Errorf("error %+v with %d events written, want %+v", got, stored, c.Error)
			}
		})
	}
}

// refusalOf splits a field such as headers["name"] into its two parts.
func refusalOf(t *testing.T, e *outbox.ValidationError) refusal {
	t.Helper()
	field, quoted, named := strings.Cut(e.Field, "[")
	r := refusal{Index: e.Index, Field: field, Code: codeOf(e.Reason)}
	if named && r.Code != "name_duplicate" {
		var err error
		r.Header, err = strconv.Unquote(strings.TrimSuffix(quoted, "]"))
		testutil.Must(t, err)
	}
	return r
}

func TestNames(t *testing.T) {
	t.Parallel()
	for _, c := range Load[struct {
		Name, Outbox, Inbox string
		Dialect             outbox.Dialect
		Names               struct{ Schema, Table, Prefix, Inbox Text }
		Error               refusal
	}](t, "names.json") {
		t.Run(c.Name, func(t *testing.T) {
			n := outbox.Names{Schema: string(c.Names.Schema), Table: string(c.Names.Table), Prefix: string(c.Names.Prefix), Inbox: string(c.Names.Inbox)}
			var got refusal
			err := n.Validate(c.Dialect)
			if invalid, ok := errors.AsType[*outbox.NameError](err); ok {
				got, err = refusal{Field: strings.ToLower(invalid.Field), Code: codeOf(invalid.Reason)}, nil
			}
			testutil.Must(t, err)
			if got != c.Error {
				t.Errorf("error %+v, want %+v", got, c.Error)
			}
			for token, want := range map[string]string{"{{outbox}}": c.Outbox, "{{inbox}}": c.Inbox} {
				if got := n.Expand(c.Dialect, token); want != "" && got != want {
					t.Errorf("%s is %s, want %s", token, got, want)
				}
			}
		})
	}
}
