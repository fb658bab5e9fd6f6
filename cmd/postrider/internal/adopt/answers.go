package adopt

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/adopted"
)

// Answers are what the user has decided. Each field is a flag of the adopt command, and
// overrides the evidence.
type Answers struct {
	Preset string

	ID, Topic, Key, Type, Payload string // ID and Payload may be lists, separated by commas

	EventID, Headers, CreatedAt, OrderBy string
	AvailableAt, RetryAt, TimeZone       string

	SentColumn, StatusColumn    string
	Pending, Processing, Ignore []string
	SentValue, DeadValue        string
	TakeOver                    bool

	Delete, ReadOnly  bool
	Start, StartAfter string

	AcceptDisorder, AcceptSkips bool

	Where  []string
	Unused []string
}

// Register defines the flags that set the answers. The options of a [Question] use these names.
func (a *Answers) Register(f *pflag.FlagSet) {
	f.StringVar(&a.Preset, "preset", "", "framework that created the table (default: detect it): "+strings.Join(PresetNames(), ", "))
	f.StringVar(&a.ID, "id", "", "unique column, or the columns of a composite key separated by commas")
	f.StringVar(&a.Topic, "topic", "", "topic: a column, =constant, {template} or column->member")
	f.StringVar(&a.Key, "key", "", "ordering key, in the same forms as --topic")
	f.StringVar(&a.Type, "type", "", "event type, in the same forms as --topic")
	f.StringVar(&a.Payload, "payload", "", "payload column, or columns separated by commas to send as a JSON object")
	f.StringVar(&a.Headers, "headers", "", "column that holds the headers as a JSON object")
	f.StringVar(&a.EventID, "event-id", "", "column with the id by which consumers drop duplicates")
	f.StringVar(&a.CreatedAt, "created-at", "", "column with the time at which a row was written")
	f.StringVar(&a.AvailableAt, "available-at", "", "column with the time before which a row must not be sent")
	f.StringVar(&a.RetryAt, "retry-at", "", "column for the time of a failed row's next attempt")
	f.StringVar(&a.OrderBy, "order-by", "", "integer column that orders the rows")
	f.BoolVar(&a.AcceptDisorder, "accept-disorder", false, "accept that the events of a key may be sent out of order")
	f.BoolVar(&a.AcceptSkips, "accept-skips", false, "accept that --read-only never sends a new row that sorts before its position")
	f.StringVar(&a.TimeZone, "time-zone", "", "zone of times that are stored without one: a name or an offset")
	f.StringVar(&a.SentColumn, "sent-column", "", "timestamp or boolean column that marks a row as sent")
	f.StringVar(&a.StatusColumn, "status-column", "", "column that holds the status of a row")
	f.StringArrayVar(&a.Pending, "pending", nil, "status of rows to send, or NULL (repeatable)")
	f.StringVar(&a.SentValue, "sent-value", "", "status to write when the event was sent")
	f.StringVar(&a.DeadValue, "dead-value", "", "status to write for a dead letter")
	f.StringArrayVar(&a.Processing, "processing", nil, "status of rows that another relay has claimed (repeatable)")
	f.StringArrayVar(&a.Ignore, "ignore", nil, "status of rows to leave alone (repeatable)")
	f.BoolVar(&a.TakeOver, "take-over", false, "also send the rows that another relay has claimed")
	f.BoolVar(&a.Delete, "delete", false, "delete each row once it is sent")
	f.BoolVar(&a.ReadOnly, "read-only", false, "never change the table; keep the progress in Postrider's own tables")
	f.StringVar(&a.Start, "start", "", "where --read-only starts: beginning or now")
	f.StringVar(&a.StartAfter, "start-after", "", "id of the last row that --read-only does not send")
	f.StringArrayVar(&a.Where, "where", nil, "SQL condition that rows to send must meet (repeatable)")
	f.StringArrayVar(&a.Unused, "unused", nil, "column to leave out of the mapping (repeatable)")
}

// with returns the answers together with the flags of an option.
func (a Answers) with(o Option) (Answers, error) {
	var more Answers
	flags := pflag.NewFlagSet("adopt", pflag.ContinueOnError)
	more.Register(flags)
	more = a
	err := flags.ParseAll(o.Args, func(f *pflag.Flag, value string) error {
		if list, ok := f.Value.(pflag.SliceValue); ok { // Set would replace the earlier values
			return list.Replace(append(list.GetSlice(), value))
		}
		return f.Value.Set(value)
	})
	return more, err
}

// null stands for NULL in a flag.
const null = "NULL"

// formatValue renders a column's value for a flag or a message.
func formatValue(value string) string {
	if value == "" {
		return null
	}
	return value
}

func (a Answers) readOnly() bool { return a.ReadOnly || a.Start != "" || a.StartAfter != "" }

// writes reports whether the user has said that the relay marks or deletes rows.
func (a Answers) writes() bool {
	return a.Delete || a.SentColumn != "" || a.StatusColumn != "" || a.hasValues()
}

// leavesProgress reports whether the user has left it to a preset to say how progress is kept.
func (a Answers) leavesProgress() bool {
	return !a.Delete && !a.readOnly() && a.SentColumn == "" && a.StatusColumn == ""
}

// columns are the answers that each name one column. Those that were not given are empty.
func (a Answers) columns() []string {
	return append([]string{a.SentColumn, a.StatusColumn, a.EventID, a.Headers, a.CreatedAt, a.AvailableAt, a.RetryAt, a.OrderBy}, a.Unused...)
}

func (a Answers) hasValues() bool {
	return len(a.Pending)+len(a.Processing)+len(a.Ignore) > 0 || a.SentValue != "" || a.DeadValue != "" || a.TakeOver
}

// settles reports whether the user has said how a column selects the rows to send. A condition of --where
// that names the column replaces the one that adopt would propose for it.
func (a Answers) settles(c *Column) bool {
	return slices.Contains(a.Unused, c.Name) || mentions(strings.Join(a.Where, " "), c.Name)
}

// Check finds answers that contradict each other or do not fit the table.
func (a Answers) Check(t *Table) error {
	switch {
	case a.readOnly() && a.writes():
		return errors.New("--read-only never changes the table, so it cannot be combined with --delete, --sent-column or a status")
	case a.Delete && (a.SentColumn != "" || a.SentValue != "" || a.DeadValue != ""):
		return errors.New("--delete removes sent rows, so it cannot be combined with --sent-column, --sent-value or --dead-value")
	case a.Start != "" && a.StartAfter != "":
		return errors.New("give --start or --start-after, not both")
	case !slices.Contains([]string{"", "beginning", "now"}, a.Start):
		return fmt.Errorf("--start: %q is neither beginning nor now (--start-after takes an id)", a.Start)
	case a.SentColumn != "" && a.SentColumn == a.StatusColumn:
		return errors.New("--sent-column and --status-column name the same column")
	case a.AvailableAt != "" && a.AvailableAt == a.RetryAt:
		return errors.New("--available-at and --retry-at name the same column")
	case a.readOnly() && a.RetryAt != "":
		return errors.New("--read-only never changes the table, so it cannot be combined with --retry-at")
	case a.SentValue == null || a.DeadValue == null:
		return errors.New("the relay cannot write NULL as a status")
	}
	values := slices.Concat(distinct(a.Pending), distinct(a.Processing), distinct(append(slices.Clone(a.Ignore), a.DeadValue)), []string{a.SentValue})
	for i, v := range values {
		if v != "" && slices.Contains(values[:i], v) {
			return fmt.Errorf("the status %q is given two meanings", v)
		}
	}
	for _, name := range slices.Concat(strings.Split(a.ID, ","), a.columns()) {
		if name != "" && t.column(name) == nil {
			return t.noColumn(name)
		}
	}
	if c := t.column(a.Headers); c != nil && !is(kindJSON, kindText, kindBytes)(c) && !t.dynamicTypes() {
		return fmt.Errorf("--headers: %s (%s) cannot hold a JSON object", c.Name, c.Type)
	}
	for _, flag := range [][2]string{{"--created-at", a.CreatedAt}, {"--available-at", a.AvailableAt}, {"--retry-at", a.RetryAt}} {
		if c := t.column(flag[1]); c != nil && !t.holdsTime(c) {
			return fmt.Errorf("%s: %s (%s) cannot hold a time", flag[0], c.Name, c.Type)
		}
	}
	_, err := findPreset(t, a.Preset)
	return err
}

// checkSentColumn refuses a sent column that is neither a time nor a flag. The relay would take
// every row with a value for sent.
func (a Answers) checkSentColumn(t *Table) error {
	c := t.column(a.SentColumn)
	if c == nil || is(kindTime, kindBool, kindInt)(c) {
		return nil
	}
	hasWords := t.Sample.any(func(r Row) bool {
		_, err := strconv.ParseFloat(r[c.Name], 64)
		return isSet(c)(r) && err != nil && parseDay(r[c.Name]).IsZero()
	})
	unproven := len(t.Sample.rows()) == 0 && c.kind == kindText && !t.isTime(c) && !t.dynamicTypes()
	if hasWords || unproven || isDocument(c) || c.kind == kindUUID || len(c.Labels) > 0 {
		return relay.Hint(fmt.Errorf("--sent-column: %s (%s) is neither a time nor a flag", c.Name, c.Type),
			"name a column of words with --status-column")
	}
	return nil
}

func (t *Table) noColumn(name string) error {
	var all []string
	for _, c := range t.Columns {
		all = append(all, c.Name)
	}
	return fmt.Errorf("the table has no column %q (it has %s)", name, strings.Join(all, ", "))
}

// override puts the given event id, order and times into a mapping.
func (a Answers) override(t *Table, m *adopted.Mapping) {
	m.CreatedAt, m.OrderBy = cmp.Or(a.CreatedAt, m.CreatedAt), cmp.Or(a.OrderBy, m.OrderBy)
	m.AcceptDisorder, m.AcceptSkips = a.AcceptDisorder, a.AcceptSkips
	m.AvailableAt, m.RetryAt = cmp.Or(a.AvailableAt, m.AvailableAt), cmp.Or(a.RetryAt, m.RetryAt)
	if a.RetryAt != "" && m.AvailableAt == a.RetryAt { // a preset's
		m.AvailableAt = ""
	}
	if c := t.column(a.EventID); c != nil {
		m.EventID, m.IDAs = c.Name, ""
		if !is(kindUUID, kindBytes)(c) { // the relay would pass over a value that is no uuid
			m.IDAs = adopted.IDText
		}
	}
}
