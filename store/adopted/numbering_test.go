package adopted

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/errclass"
)

func TestCursor_RefusesANumberThatStartsAgain(t *testing.T) {
	t.Parallel()
	const perKey, may, june = ", UNIQUE (k, seq)", "'2020-05-01 00:00:00'", "'2020-06-01 00:00:00'"
	const columns = "id INTEGER PRIMARY KEY, k varchar(9), seq bigint, payload text, tenant int DEFAULT 1, kind int DEFAULT 1, shard int DEFAULT 1"
	everyKindWith(t, "postgres mariadb", func(t *testing.T, d *database) {
		for name, test := range map[string]struct {
			index, rows string // each row has its key, its number and its time
			refused     bool
		}{
			"an event store":             {perKey, "'a',7,T 'a',8,T 'b',7,T", true},
			"an empty event store":       {perKey, "", true},
			"without an index":           {"", "'a',1,T 'a',2,T 'b',1,T", true},
			"without its first rows":     {"", "'a',7,T 'b',7,LATER", true},
			"keys at different numbers":  {perKey, "'a',70,T 'a',71,T 'b',2,LATER", true},
			"a number for each tenant":   {", UNIQUE (tenant, seq)", "'a',1,T 'b',2,T", true},
			"a number for each commit":   {"", "'a',1,T 'a',1,T 'a',2,T 'a',2,T 'b',1,T 'b',2,T", true},
			"a condition with many keys": {", UNIQUE (shard, seq)", "", true},
			"a condition with one value": {", UNIQUE (kind, seq)", "'a',1,T 'b',2,T", false},
			"commits of one key each":    {"", "'a',1,T 'a',1,T 'b',2,T 'b',2,T", false},
			"one sequence for all keys":  {perKey, "'a',1,T 'a',2,T 'b',3,T", false},
			"the index that is advised":  {perKey + ", UNIQUE (seq)", "", false},
			"a number for a transaction": {"", "'a',700,T 'b',700,T 'a',701,LATER", false},
			"a shared millisecond":       {perKey, "'a',1700000000000,T 'b',1700000000000,T", false},
			"a partitioned table":        {", UNIQUE (id, seq)", "'a',700,T 'b',700,T", false},
			"a default in old rows":      {"", "'a',0,T 'a',0,T 'b',0,LATER 'b',5,LATER", false},
		} {
			d.create(t, "events", "CREATE TABLE %s ("+columns+", at "+d.timeType()+test.index+")", "SELECT")
			for id, row := range strings.Fields(test.rows) {
				d.fill(t, "id, k, seq, at", fmt.Sprint(id, ",", strings.NewReplacer("LATER", june, "T", may).Replace(row)))
			}
			s := d.store(t, Config{Table: "events", Where: "payload IS NULL AND kind = 1 AND shard >= 0", Mapping: Mapping{
				ID: "id", Topic: "=t", Key: "order-{k}", Payload: "payload", CreatedAt: "at", OrderBy: "seq", Sent: Sent{As: SentCursor}, Start: Start{From: StartNow},
			}})
			_, err := s.Open(t.Context())
			refused := errclass.IsMisconfigured(err) && strings.Contains(err.Error(), `order_by: column "seq"`)
			if refused != test.refused || !refused && err != nil {
				t.Errorf("%s: %v", name, err)
			}
			d.exec(t, "DROP TABLE "+d.table("events"))
		}
	})
}
