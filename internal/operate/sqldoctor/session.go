package sqldoctor

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/outbox"
)

// sessionColumns are where a query about sessions is scanned into.
func sessionColumns(s *doctor.Session) []any {
	return []any{&s.PID, &s.User, &s.Application, &s.State, &s.AgeSeconds, &s.Query}
}

// blame adds a finding about what a session does.
func (e *exam) blame(s doctor.Session, hint, does string) {
	s.Query = outline(e.Dialect, s.Query)
	var about []string
	for _, part := range [][2]string{{"user ", s.User}, {"application ", s.Application}, {"", s.State}, {"query: ", s.Query}} {
		if part[1] != "" {
			about = append(about, part[0]+part[1])
		}
	}
	if s.AgeSeconds > 0 {
		does += fmt.Sprintf(", in a transaction that is %s old", age(s.AgeSeconds))
	}
	if len(about) > 0 {
		does += " (" + strings.Join(about, "; ") + ")"
	}
	e.find(doctor.Action, hint, "pid %d %s", s.PID, does)
	e.findings[len(e.findings)-1].Session = &s
}

// Another session's statement may hold a payload or a password. Blanking its literals
// would mean finding their ends, which depends on that session's settings, in a text
// that the server has cut somewhere. So only its head is shown: keywords, names and
// punctuation, up to the first character that could begin a value or a comment. Double
// quotes enclose a name in PostgreSQL, and a text in MySQL.
const statementHead sqldialect.Template = `^(?:[A-Za-z_]\w*|{}|[\s,.*()=;])*`

// outlineBytes bounds what is shown of a statement.
const outlineBytes = 200

func outline(d outbox.Dialect, query string) string {
	pattern := regexp.MustCompile(statementHead.Of(sqldialect.For(d).Quote(`\w+`)))
	head := pattern.FindString(query[:min(len(query), outlineBytes)])
	words := strings.Fields(head)
	if len(head) < len(query) {
		words = append(words, "…")
	}
	return strings.Join(words, " ")
}
