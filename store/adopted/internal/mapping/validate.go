package mapping

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/store/adopted/internal/dialect"
)

// Validate returns all mistakes that show without the table, each under its name in the configuration.
func (m Spec) Validate() error {
	v := validation{Spec: m.WithDefaults()}
	v.checkFields()
	v.checkOrder()
	if _, err := dialect.ParseZone(m.TimeZone); err != nil {
		v.wrong("time_zone", "%v", err)
	}
	if m.Sent == (Sent{Prune: m.Sent.Prune}) && m.Status.Column == "" {
		v.wrong("sent", "missing: say which column shows it, {column: sent_at, as: time}, or {as: delete}")
		v.Sent.As = "" // the other checks must not speak of a default that the user did not choose
	} else {
		v.checkSent()
		v.checkPrune()
	}
	v.checkStatus()
	v.checkWritten()
	v.checkStart()
	return errclass.Misconfigured(errors.Join(v.errs...))
}

// validation collects the mistakes of a mapping that has its defaults.
type validation struct {
	Spec
	errs []error
}

func (v *validation) wrong(field, format string, args ...any) {
	v.errs = append(v.errs, fmt.Errorf("%s: %s", field, fmt.Sprintf(format, args...)))
}

// maxKeyColumns bounds a composite key: SQLite's expression for a part doubles with each.
const maxKeyColumns = 6

func (v *validation) checkFields() {
	for _, f := range v.fields() {
		switch {
		case f.single != "" && f.list != nil:
			v.wrong(f.name, "given twice, as one value and as a list")
		case f.single == "" && f.list == nil && f.required:
			v.wrong(f.name, "missing")
		case f.column && (strings.HasPrefix(f.single, "=") || strings.ContainsAny(f.single, "{}")):
			v.wrong(f.name, "%q is no column: a constant or a template cannot stand here", f.single)
		case f.list != nil:
			if problem := listProblem(f.list); problem != "" {
				v.wrong(f.name, "%s", problem)
			}
		case !f.column:
			if _, err := ParseValue(f.single); err != nil {
				v.wrong(f.name, "%v", err)
			}
		}
	}
	if len(v.IDOf) == 1 || len(v.IDOf) > maxKeyColumns {
		v.wrong("id", "a composite key has 2 to %d columns", maxKeyColumns)
	}
	if v.IDAs != "" && v.IDAs != IDText {
		v.wrong("id_as", "%q is not text", v.IDAs)
	}
	if v.PayloadAs != "" && v.PayloadAs != PayloadLargeObject {
		v.wrong("payload_as", "%q is not large_object", v.PayloadAs)
	}
	for _, name := range SortedKeys(v.ExtraHeaders) {
		switch parsed, err := ParseValue(v.ExtraHeaders[name]); {
		case name == "":
			v.wrong("extra_headers", "a header has no name")
		case err != nil:
			v.wrong("extra_headers."+name, "%v", err)
		case parsed == nil:
			v.wrong("extra_headers."+name, "missing: give a column, =constant or {template}")
		}
	}
}

func listProblem(list []string) string {
	if len(list) == 0 {
		return "an empty list"
	}
	for i, column := range list {
		switch {
		case column == "":
			return "an empty name in the list"
		case slices.Contains(list[:i], column):
			return fmt.Sprintf("%q stands twice in the list", column)
		}
	}
	return ""
}

func (v *validation) checkOrder() {
	switch {
	case v.Order != "" && v.OrderBy != "":
		v.wrong("order", "give order or order_by, not both")
	case v.Order == OrderCreated && v.CreatedAt == "":
		v.wrong("order", "created_at needs created_at: COLUMN")
	case v.Order != "" && v.Order != OrderID && v.Order != OrderCreated:
		v.wrong("order", "%q is neither id nor created_at (order_by takes an integer column)", v.Order)
	}
}

func (v *validation) checkSent() {
	switch as := v.Sent.As; as {
	case SentTime, SentEpoch, SentFlag:
		if v.Sent.Column == "" {
			v.wrong("sent.column", "missing: as: %s needs one", as)
		}
	case SentStatus:
		if v.Status.Column == "" || v.Sent.Column != "" {
			v.wrong("sent.as", `"status" takes its column from status: {column: NAME, pending: [VALUE], sent: VALUE}, and has no sent.column`)
		}
	case SentDelete, SentCursor:
		if v.Sent.Column != "" {
			v.wrong("sent.column", "as: %s has none", as)
		}
	default:
		v.wrong("sent.as", "%q is not time, epoch, flag, status, delete or cursor", string(as))
	}
}

func (v *validation) checkPrune() {
	switch sent := v.Sent; {
	case sent.Prune == "":
	case sent.Prune != PruneRows && sent.Prune != PrunePartitions:
		v.wrong("sent.prune", "%q is neither rows nor partitions", sent.Prune)
	case sent.As == SentDelete:
		v.wrong("sent.prune", "as: delete leaves no rows to prune")
	case sent.As == SentCursor:
		v.wrong("sent.prune", "as: cursor never changes the table")
	case !sent.As.Timed() && v.CreatedAt == "" && v.SentAt == "":
		v.wrong("sent.prune", "a %s has no age: it needs created_at: COLUMN or sent_at: COLUMN", sent.As)
	}
}

func (v *validation) checkStatus() {
	s := v.Status
	values := slices.Concat(s.Pending, s.Processing, s.Ignore)
	if s.Column == "" {
		if len(values) > 0 || s.Sent != "" || s.Dead != "" || s.TakeOver {
			v.wrong("status.column", "missing")
		}
		return
	}
	if len(s.Pending) == 0 {
		v.wrong("status.pending", "missing: list the values of rows that are to be sent")
	}
	switch {
	case v.Sent.As == SentStatus && s.Sent == "":
		v.wrong("status.sent", "missing: give the value to write when an event was sent")
	case v.Sent.As == SentDelete && (s.Sent != "" || s.Dead != ""):
		v.wrong("status", "as: delete removes the row, so there is no sent or dead value to write")
	}
	if s.TakeOver && len(s.Processing) == 0 {
		v.wrong("status.take_over", "it needs status.processing")
	}
	if s.Sent != "" {
		values = append(values, s.Sent)
	}
	if s.Dead != "" && !slices.Contains(s.Ignore, s.Dead) {
		values = append(values, s.Dead)
	}
	for i, value := range values {
		if slices.Contains(values[:i], value) {
			v.wrong("status", "%q stands for two states", value)
		}
	}
}

func (v *validation) checkWritten() {
	written := v.written()
	if len(written) > len(slices.Compact(slices.Sorted(slices.Values(written)))) {
		v.wrong("sent", "sent, status, retry_at, attempts, last_error, sent_at and updated_at are written by the relay and must be different columns")
	}
	for i, set := range []map[string]string{v.OnSent, v.OnDead} {
		field := []string{"on_sent", "on_dead"}[i]
		for _, name := range SortedKeys(set) {
			if _, err := ParseAssignment(set[name]); err != nil {
				v.wrong(field+"."+name, "%v", err)
			}
			if slices.Contains(written, name) {
				v.wrong(field+"."+name, "another field writes this column already")
			}
		}
	}
	marks := slices.Concat(SortedKeys(v.OnSent), SortedKeys(v.OnDead), []string{v.SentAt, v.UpdatedAt, v.LastError, v.Status.Column})
	for _, name := range slices.Concat([]string{v.ID, v.EventID, v.CreatedAt, v.OrderBy}, v.IDOf) {
		if name != "" && slices.Contains(marks, name) {
			v.wrong("sent", "the relay would overwrite %q, which identifies or orders the rows", name)
		}
	}
	assigns := len(v.OnSent)+len(v.OnDead) > 0
	switch {
	case v.Sent.As == SentCursor && (len(written) > 0 || assigns):
		v.wrong("sent", "as: cursor never changes the table: leave out status, retry_at, attempts, last_error, sent_at, updated_at, on_sent and on_dead")
	case v.Sent.As == SentDelete && (v.SentAt != "" || assigns):
		v.wrong("sent", "as: delete removes the row: leave out sent_at, on_sent and on_dead")
	}
}

func (v *validation) checkStart() {
	switch s := v.Start; {
	case v.Sent.As != SentCursor && s != (Start{}):
		v.wrong("start", "it is for sent: {as: cursor} only")
	case v.Sent.As == SentCursor && s == (Start{}):
		v.wrong("start", "missing: as: cursor needs beginning, now or {after: ID}")
	case s.From != "" && s.After != "":
		v.wrong("start", "give a start or an id, not both")
	case s.From != "" && s.From != StartBeginning && s.From != StartNow:
		v.wrong("start", "%q is not beginning, now or {after: ID}", s.From)
	}
}

// Refuse returns the error for a set-up that cannot be relayed, with a hint at the remedy.
func Refuse(hint, format string, args ...any) error {
	return errclass.Misconfigured(errclass.Hint(fmt.Errorf(format, args...), hint))
}
