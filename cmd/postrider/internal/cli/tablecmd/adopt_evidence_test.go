package tablecmd

import (
	"bufio"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/postrider/postrider/cmd/postrider/internal/cli/app"
	"github.com/postrider/postrider/cmd/postrider/internal/cli/buildid"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/tier"
)

// The pending rows are at the new end of a table that is larger than the sample, and the only
// cancelled row is in the middle.
func TestAdopt_ReadsAStatusFromCatalogAndSample(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		d.CreateFile(t)
		d.Exec(t, `CREATE TABLE outbox (id integer PRIMARY KEY, topic varchar(50) NOT NULL, payload text NOT NULL,
			status varchar(20) NOT NULL, remark varchar(20))`)
		var values []string
		for id := 1; id <= 1500; id++ {
			status := "SENT"
			if id == 750 {
				status = "CANCELLED"
			} else if id > 1497 {
				status = "NEW"
			}
			values = append(values, fmt.Sprintf("(%d, 'orders', '%s', '%s')", id, clitest.Whisper, status))
		}
		d.Exec(t, "INSERT INTO outbox (id, topic, payload, status) VALUES "+strings.Join(values, ", "))
		r := clitest.Program(t, d.Env(), "adopt", "--table", "outbox")
		clitest.Contains(t, r.Out, "status: {column: status, pending: [NEW], sent: SENT, ignore: [CANCELLED]}", "# unused: remark")
		clitest.Contains(t, r.Errors, "to send       3 rows", "sent already  1496 rows", "ignored       1 row", "status = SENT")
		if sent := clitest.RelayProposal(t, d, r.Out); len(sent) != 3 || clitest.ValueOf(t, d.Connect(t), "SELECT count(*) FROM outbox WHERE status = 'SENT'") != "1499" {
			t.Errorf("%d events were sent", len(sent))
		}

		d.Exec(t, `CREATE TABLE empty (id integer PRIMARY KEY, payload text, state varchar(20) NOT NULL DEFAULT 'offen' CHECK (state IN ('offen', 'done', 'dead')))`)
		clitest.Contains(t, clitest.Must(t, d.Env(), "adopt", "--table", "empty", "--no-sample"), "pending: [offen], sent: done, dead: dead}")
	})
}

func TestAdopt_AsksAndTakesTheSuggestedFlags(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		d.CreateFile(t)
		d.Exec(t, `CREATE TABLE outbox (id integer PRIMARY KEY, payload text NOT NULL, offen boolean NOT NULL DEFAULT true);
			INSERT INTO outbox VALUES (1, '{}', false), (2, '{}', true), (3, '{}', true)`)
		r := clitest.Program(t, d.Env(), "adopt", "--table", "outbox")
		_, flags, _ := strings.Cut(r.Errors, "\n       ")
		flags, _, _ = strings.Cut(flags, "\n")
		if r.Code != clitest.ExitFailed || r.Out != "" || !strings.HasPrefix(flags, "--status-column offen") {
			t.Fatalf("exit %d\n%s", r.Code, r.Shown())
		}
		proposed := clitest.Must(t, d.Env(), append([]string{"adopt", "--table", "outbox"}, splitArguments(flags)...)...)
		if sent := clitest.RelayProposal(t, d, proposed); len(sent) != 2 || clitest.ValueOf(t, d.Connect(t), "SELECT count(*) FROM outbox WHERE NOT offen") != "3" {
			t.Errorf("%d events were sent", len(sent))
		}
	})
}

func TestAdopt_AsksAllInOneRunAndNamesDebeziumFirst(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		d.CreateFile(t)
		d.Exec(t, `CREATE TABLE outbox (id char(36) PRIMARY KEY, aggregatetype varchar(50) NOT NULL, aggregateid varchar(50) NOT NULL,
			type varchar(50) NOT NULL, payload text, extra_headers text)`)
		r := clitest.Program(t, d.Env(), "adopt", "--table", "outbox")
		first, _, _ := strings.Cut(r.Errors, "\n")
		clitest.Contains(t, first, "postrider import debezium")
		clitest.Contains(t, r.Errors, "--delete", "--unused extra_headers", "--accept-disorder", "3 questions are open")
		// The later answers also suit another first answer than the assumed one.
		proposed := clitest.Must(t, d.Env(), "adopt", "--table", "outbox", "--delete", "--unused", "extra_headers", "--accept-skips", "--accept-disorder")
		if strings.Contains(proposed, "accept_skips") {
			t.Errorf("a risk is accepted that the mapping does not have:\n%s", proposed)
		}
	})
}

func TestAdopt_FollowsANeighbouringCursor(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		d.CreateFile(t)
		d.Exec(t, `CREATE TABLE outbox (id `+d.SerialKey()+`, payload text NOT NULL);
			CREATE TABLE outbox_progress (last_sent_id integer);
			CREATE TABLE postrider_dead (reason text);
			INSERT INTO outbox (payload) VALUES ('{}'), ('{}'), ('{}');
			INSERT INTO outbox_progress VALUES (1)`)
		proposed := clitest.Must(t, d.Env(), "adopt", "--table", "outbox", "--topic", "=${orders")
		clitest.Contains(t, proposed, "start: {after: 1}", `prefix: "postrider_own"`)
		sent := clitest.RelayProposal(t, d, proposed)
		if len(sent) != 2 || !strings.Contains(sent[0], `"${orders"`) || clitest.ValueOf(t, d.Connect(t), "SELECT count(*) FROM outbox") != "3" {
			t.Errorf("sent: %q", sent)
		}
		if again := clitest.Must(t, d.Env(), "adopt", "--table", "outbox", "--topic", "=${orders"); again != proposed {
			t.Errorf("Postrider's own tables change the proposal:\n%s", again)
		}
	})
}

func TestAdopt_Prompts(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t)
	d.CreateFile(t)
	d.Exec(t, `CREATE TABLE outbox (id INTEGER PRIMARY KEY AUTOINCREMENT, payload TEXT, erledigt BOOLEAN);
		INSERT INTO outbox (payload, erledigt) VALUES ('{}', true), ('{}', false)`)
	for typed, want := range map[string]string{
		"\n99\n--nonsense\n1\n":                "sent: {column: erledigt, as: flag}",
		"--delete --where \"payload <> ''\"\n": `where: "payload <> ''"`,
		"--delete --topic \"=a\n1\n":           "sent: {column: erledigt, as: flag}",
		"":                                     "",
	} {
		var out, errors strings.Builder
		parts := app.New(nil, &out, &errors, d.Env(), buildid.ID{})
		parts.Loader.Flags.Table = "outbox"
		a := &adoptCommand{
			term: parts.Term, loader: parts.Loader, conn: parts.Conn,
			flagSet: pflag.NewFlagSet("adopt", pflag.ContinueOnError), prompt: bufio.NewReader(strings.NewReader(typed)),
		}
		a.answers.Register(a.flagSet)
		if err := a.run(t.Context()); (err != nil) != (want == "") {
			t.Errorf("typed %q: %v", typed, err)
		}
		clitest.Contains(t, out.String(), want)
		clitest.Contains(t, errors.String(), "question: ", "Type a number")
		if warned := strings.Contains(errors.String(), "will DELETE"); warned != strings.HasPrefix(want, "where") {
			t.Errorf("typed %q:\n%s", typed, errors.String())
		}
	}
}

func TestAdopt_FindsLargeObjectsInAText(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, `CREATE TABLE outbox (id serial PRIMARY KEY, payload text, sent_at timestamptz);
		INSERT INTO outbox (payload) VALUES (lo_from_bytea(0, '{"total":17}')::text);
		CREATE TABLE numbers (LIKE outbox INCLUDING ALL);
		INSERT INTO numbers (payload) SELECT payload FROM outbox UNION ALL VALUES ('7'), ('9999999999'), ('{}')`)
	if proposed := clitest.Must(t, d.Env(), "adopt", "--table", "numbers"); strings.Contains(proposed, "payload_as") {
		t.Errorf("plain numbers count as large objects:\n%s", proposed)
	}
	sent := clitest.RelayProposal(t, d, clitest.Must(t, d.Env(), "adopt", "--table", "outbox"))
	clitest.Contains(t, strings.Join(sent, "\n"), `"total":17`)
}

func TestAdopt_ProposesTheZoneOfTheDatabase(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, `DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET timezone = %L', current_database(), 'Asia/Tokyo'); END $$;
		SET timezone = 'Asia/Tokyo';
		CREATE TABLE outbox (id serial PRIMARY KEY, payload text, available_at timestamp DEFAULT now(), sent_at timestamp);
		INSERT INTO outbox (payload) VALUES ('{"due":true}')`)
	proposed := clitest.Must(t, d.Env(), "adopt", "--table", "outbox")
	clitest.Contains(t, proposed, "time_zone", "Asia/Tokyo")
	clitest.Contains(t, strings.Join(clitest.RelayProposal(t, d, proposed), "\n"), `"due":true`)
	clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"Atlantis", "time zone"}, "adopt", "--table", "outbox", "--time-zone", "Atlantis")
}

func TestAdopt_ProposesATablePartitionedByItsMark(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for mark, c := range map[string]struct{ definition, sent string }{
		"published": {"boolean DEFAULT false", "true"},
		"status":    {"text DEFAULT 'new' CHECK (status IN ('new', 'sent'))", "'sent'"},
	} {
		d := clitest.NewPG(t)
		d.Exec(t, fmt.Sprintf(`CREATE TABLE outbox (id bigserial, payload text, %[1]s %[2]s, PRIMARY KEY (id, %[1]s)) PARTITION BY LIST (%[1]s);
			CREATE TABLE done PARTITION OF outbox FOR VALUES IN (%[3]s);
			CREATE TABLE waiting PARTITION OF outbox DEFAULT;
			INSERT INTO outbox (payload) VALUES ('{}'), ('{}')`, mark, c.definition, c.sent))
		sent := clitest.RelayProposal(t, d, clitest.Must(t, d.Env(), "adopt", "--table", "outbox"))
		if marked := clitest.ValueOf(t, d.Connect(t), "SELECT count(*) FROM done"); len(sent) != 2 || marked != "2" {
			t.Errorf("by %s: %d sent, %s marked", mark, len(sent), marked)
		}
	}
}
