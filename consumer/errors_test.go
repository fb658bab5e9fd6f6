package consumer

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"

	"github.com/postrider/postrider/internal/errclass"
	"github.com/postrider/postrider/internal/inboxdb"
	"github.com/postrider/postrider/internal/sql/sqldialect"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

type stateError string

func (e stateError) Error() string    { return "planned" }
func (e stateError) SQLState() string { return string(e) }

func TestErrors_MeanWhatTheyDoInTheOtherLanguages(t *testing.T) {
	text, err := os.ReadFile("../sdk/vectors/errors.json")
	testutil.Must(t, err)
	var cases []struct {
		Name, State, Means string
		Number             int
		Free               bool
	}
	testutil.Must(t, json.Unmarshal(text, &cases))
	classes := map[string]inboxdb.Class{"conflict": inboxdb.Busy, "timeout": inboxdb.Unavailable, "outage": inboxdb.Unavailable, "failure": inboxdb.Refused}
	for _, c := range cases {
		dialect, failure := outbox.Postgres, error(stateError(c.State))
		if c.Number != 0 {
			dialect, failure = outbox.MySQL, fmt.Errorf("query: Error %d (%s): planned", c.Number, c.State)
		}
		if class := sqldialect.For(dialect).ClassifyHandler(failure); class != classes[c.Means] || timedOut(failure) != (c.Means == "timeout") {
			t.Errorf("%s: class %v and timeout %t, want a %s", c.Name, class, timedOut(failure), c.Means)
		}
		if free := neverConnected(failure) || c.Means == "conflict"; free != c.Free {
			t.Errorf("%s: free is %t", c.Name, free)
		}
		if timedOut(errclass.Unavailable(failure)) {
			t.Errorf("%s: the handler's own mark was overruled", c.Name)
		}
	}
}
