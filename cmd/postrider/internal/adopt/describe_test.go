package adopt

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/postrider/postrider/internal/db/sql/usertable"
)

// events makes an outbox with an id, a topic, a payload and further columns.
func events(columns ...string) *Table {
	return withSequence(table("outbox", append([]string{"id bigint", "topic text!", "payload jsonb!"}, columns...)...), "id")
}

// rows gives the table a sample, oldest first. "3 a=x b=y" is three rows; other columns are NULL,
// unless they are NOT NULL. The value T is a time.
func (t *Table) rows(groups ...string) *Table {
	t.Sample = &Sample{}
	for _, group := range groups {
		fields := strings.Fields(group)
		for range number(fields[0]) {
			r := Row{}
			for _, c := range t.Columns {
				if !c.Nullable {
					r[c.Name] = hidden
				}
			}
			for _, field := range fields[1:] {
				name, value, _ := strings.Cut(field, "=")
				r[name] = strings.ReplaceAll(value, "|", "\n")
				if value == "T" {
					r[name] = "2020-03-04 05:06:07"
				}
			}
			t.Sample.Rows = append(t.Sample.Rows, r)
		}
	}
	t.Sample.Ordered = len(t.Sample.Rows)
	return t
}

func (t *Table) index(where string, columns ...string) *Table {
	t.Indexes = append(t.Indexes, usertable.Index{Columns: columns, Where: where})
	return t
}

func (t *Table) key(columns ...string) *Table {
	t.Indexes = []usertable.Index{{Columns: columns, Unique: true, Primary: true}}
	return t
}

func (t *Table) check(sql string) *Table {
	t.Checks = append(t.Checks, sql)
	return t
}

func (t *Table) beside(other *Table) *Table {
	t.Neighbours = append(t.Neighbours, Neighbour{Name: other.Name, Columns: other.Columns, Rows: other.Sample.rows()})
	return t
}

// shape is a table and what Propose makes of it.
type shape struct {
	table *Table
	// asks are the leading options of the first question, separated by " | ". The last of them is
	// taken. "" means that there is no question.
	asks string
	// has are parts of the mapping or its condition, after the first option of each further
	// question was taken. A part that begins with "!" must be missing.
	has []string
}

// Options that many questions begin with.
const (
	now      = "--read-only --start now"
	nowOr    = now + " | "
	unmarked = nowOr + "--read-only --start beginning | --delete"
)

func answers(t *testing.T, args []string) Answers {
	t.Helper()
	var a Answers
	flags := pflag.NewFlagSet("adopt", pflag.ContinueOnError)
	a.Register(flags)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	return a
}

// follow tries every option of every question, and returns the result of the first ones.
func follow(t *testing.T, table *Table, args []string, depth int) Proposal {
	t.Helper()
	p, err := table.Propose(answers(t, args))
	questions, open := errors.AsType[Questions](err)
	if !open || depth == 0 {
		if err != nil {
			t.Errorf("with %s: %v", shell(args...), err)
		}
		return p
	}
	if len(questions[0].Options) == 0 || len(questions[0].Seen) == 0 {
		t.Errorf("a question without options or evidence: %q", questions[0].Lines())
	}
	for _, o := range slices.Backward(questions[0].Options) {
		p = follow(t, table, slices.Concat(args, o.Args), depth-1)
	}
	return p
}

func checkShapes(t *testing.T, shapes map[string]shape) {
	for name, s := range shapes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, err := s.table.Propose(Answers{})
			var leading, taken []string
			questions, open := errors.AsType[Questions](err)
			if open {
				options := questions[0].Options
				for _, o := range options[:min(len(options), 1+strings.Count(s.asks, " | "))] {
					leading, taken = append(leading, shell(o.Args...)), o.Args
				}
				follow(t, s.table, nil, 4)
			}
			if asks := strings.Join(leading, " | "); asks != s.asks {
				t.Errorf("asks %q, want %q", asks, s.asks)
			}
			p := follow(t, s.table, taken, 3)
			text := p.Mapping.YAML() + "where: " + p.Where + "\npreset: " + p.Preset + "\n" + p.Recipe + "\n" + strings.Join(p.Notes, "\n")
			for _, want := range s.has {
				if part, missing := strings.CutPrefix(want, "!"); strings.Contains(text, part) == missing {
					t.Errorf("want %q in\n%s", want, text)
				}
			}
		})
	}
}

func has(parts ...string) []string { return parts }
