package attempt

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/receive/inboxdb"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

type stateError string

func (e stateError) Error() string    { return "planned" }
func (e stateError) SQLState() string { return string(e) }

// errorCase is a row of the table that all languages share.
type errorCase struct {
	Name, State, Means string
	Number             int
	Free               bool
}

func errorCases(t *testing.T) (cases []errorCase) {
	text, err := os.ReadFile("../../../sdk/vectors/errors.json")
	testutil.Must(t, err)
	testutil.Must(t, json.Unmarshal(text, &cases))
	return cases
}

func TestErrors_MeanWhatTheyDoInTheOtherLanguages(t *testing.T) {
	for _, c := range errorCases(t) {
		if c.Number == 0 {
			c.check(t, outbox.Postgres, stateError(c.State))
		} else {
			c.check(t, outbox.MySQL, &mysql.MySQLError{Number: uint16(c.Number), SQLState: [5]byte([]byte(c.State)), Message: "planned"})
		}
	}
}

func TestErrors_PgxPassesOnWhatTheyMean(t *testing.T) {
	conn, err := pgx.Connect(t.Context(), testenv.Postgres(t).Database(t))
	testutil.Must(t, err)
	defer conn.Close(t.Context())
	for _, c := range errorCases(t) {
		if c.Number == 0 {
			_, err := conn.Exec(t.Context(), fmt.Sprintf("DO $$ BEGIN RAISE SQLSTATE '%s'; END $$", c.State))
			c.check(t, outbox.Postgres, err)
		}
	}
}

func (c errorCase) check(t *testing.T, dialect outbox.Dialect, failure error) {
	t.Helper()
	classes := map[string]inboxdb.Class{"conflict": inboxdb.Busy, "timeout": inboxdb.Unavailable, "outage": inboxdb.Unavailable, "failure": inboxdb.Refused}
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
