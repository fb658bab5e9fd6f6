package cli

import (
	"bufio"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/postrider/postrider/cmd/postrider/internal/cli/buildid"
	"github.com/postrider/postrider/internal/test/tier"
)

// relayProposal relays once with a printed configuration and returns the messages.
func relayProposal(t *testing.T, d database, proposed string) []string {
	t.Helper()
	dir := t.TempDir()
	file, out := filepath.Join(dir, "proposed.yaml"), filepath.Join(dir, "out")
	writeFile(t, file, proposed)
	writeFile(t, out, "") // the broker creates it only for the first event
	must(t, d.env(), "migrate", "up", "--config", file)
	must(t, d.env(), "relay", "--once", "--config", file, "--broker", "file:"+out)
	return lines(readFile(t, out))
}

// The pending rows are at the new end of a table that is larger than the sample, and the only
// cancelled row is in the middle.
func TestAdopt_ReadsAStatusFromCatalogAndSample(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		d.createFile(t)
		d.exec(t, `CREATE TABLE outbox (id integer PRIMARY KEY, topic varchar(50) NOT NULL, payload text NOT NULL,
			status varchar(20) NOT NULL, remark varchar(20))`)
		var values []string
		for id := 1; id <= 1500; id++ {
			status := "SENT"
			if id == 750 {
				status = "CANCELLED"
			} else if id > 1497 {
				status = "NEW"
			}
			values = append(values, fmt.Sprintf("(%d, 'orders', '%s', '%s')", id, whisper, status))
		}
		d.exec(t, "INSERT INTO outbox (id, topic, payload, status) VALUES "+strings.Join(values, ", "))
		r := program(t, d.env(), "adopt", "--table", "outbox")
		contains(t, r.out, "status: {column: status, pending: [NEW], sent: SENT, ignore: [CANCELLED]}", "# unused: remark")
		contains(t, r.errors, "to send       3 rows", "sent already  1496 rows", "ignored       1 row", "status = SENT")
		if sent := relayProposal(t, d, r.out); len(sent) != 3 || valueOf(t, d.connect(t), "SELECT count(*) FROM outbox WHERE status = 'SENT'") != "1499" {
			t.Errorf("%d events were sent", len(sent))
		}

		d.exec(t, `CREATE TABLE empty (id integer PRIMARY KEY, payload text, state varchar(20) NOT NULL DEFAULT 'offen' CHECK (state IN ('offen', 'done', 'dead')))`)
		contains(t, must(t, d.env(), "adopt", "--table", "empty", "--no-sample"), "pending: [offen], sent: done, dead: dead}")
	})
}

func TestAdopt_AsksAndTakesTheSuggestedFlags(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		d.createFile(t)
		d.exec(t, `CREATE TABLE outbox (id integer PRIMARY KEY, payload text NOT NULL, offen boolean NOT NULL DEFAULT true);
			INSERT INTO outbox VALUES (1, '{}', false), (2, '{}', true), (3, '{}', true)`)
		r := program(t, d.env(), "adopt", "--table", "outbox")
		_, flags, _ := strings.Cut(r.errors, "\n       ")
		flags, _, _ = strings.Cut(flags, "\n")
		if r.code != exitFailed || r.out != "" || !strings.HasPrefix(flags, "--status-column offen") {
			t.Fatalf("exit %d\n%s", r.code, r.shown())
		}
		proposed := must(t, d.env(), append([]string{"adopt", "--table", "outbox"}, splitArguments(flags)...)...)
		if sent := relayProposal(t, d, proposed); len(sent) != 2 || valueOf(t, d.connect(t), "SELECT count(*) FROM outbox WHERE NOT offen") != "3" {
			t.Errorf("%d events were sent", len(sent))
		}
	})
}

func TestAdopt_FollowsANeighbouringCursor(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		d.createFile(t)
		d.exec(t, `CREATE TABLE outbox (id integer PRIMARY KEY, payload text NOT NULL);
			CREATE TABLE outbox_progress (last_sent_id integer);
			CREATE TABLE postrider_dead (reason text);
			INSERT INTO outbox VALUES (1, '{}'), (2, '{}'), (3, '{}');
			INSERT INTO outbox_progress VALUES (1)`)
		proposed := must(t, d.env(), "adopt", "--table", "outbox", "--topic", "=${orders")
		contains(t, proposed, "start: {after: 1}", `prefix: "postrider_own"`)
		sent := relayProposal(t, d, proposed)
		if len(sent) != 2 || !strings.Contains(sent[0], `"${orders"`) || valueOf(t, d.connect(t), "SELECT count(*) FROM outbox") != "3" {
			t.Errorf("sent: %q", sent)
		}
		if again := must(t, d.env(), "adopt", "--table", "outbox", "--topic", "=${orders"); again != proposed {
			t.Errorf("Postrider's own tables change the proposal:\n%s", again)
		}
	})
}

func TestAdopt_Prompts(t *testing.T) {
	t.Parallel()
	d := newFileDB(t)
	d.createFile(t)
	d.exec(t, `CREATE TABLE outbox (id INTEGER PRIMARY KEY AUTOINCREMENT, payload TEXT, erledigt BOOLEAN);
		INSERT INTO outbox (payload, erledigt) VALUES ('{}', true), ('{}', false)`)
	for typed, want := range map[string]string{
		"\n99\n--nonsense\n1\n":                "sent: {column: erledigt, as: flag}",
		"--delete --where \"payload <> ''\"\n": `where: "payload <> ''"`,
		"--delete --topic \"=a\n1\n":           "sent: {column: erledigt, as: flag}",
		"":                                     "",
	} {
		var out, errors strings.Builder
		parts := newApp(nil, &out, &errors, d.env(), buildid.ID{})
		parts.loader.flags.table = "outbox"
		a := &adoptCommand{
			term: parts.term, loader: parts.loader, conn: parts.conn,
			flagSet: pflag.NewFlagSet("adopt", pflag.ContinueOnError), prompt: bufio.NewReader(strings.NewReader(typed)),
		}
		a.answers.Register(a.flagSet)
		if err := a.run(t.Context()); (err != nil) != (want == "") {
			t.Errorf("typed %q: %v", typed, err)
		}
		contains(t, out.String(), want)
		contains(t, errors.String(), "question: ", "Type a number")
		if warned := strings.Contains(errors.String(), "will DELETE"); warned != strings.HasPrefix(want, "where") {
			t.Errorf("typed %q:\n%s", typed, errors.String())
		}
	}
}

func TestAdopt_FindsLargeObjectsInAText(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	d.exec(t, `CREATE TABLE outbox (id serial PRIMARY KEY, payload text, sent_at timestamptz);
		INSERT INTO outbox (payload) VALUES (lo_from_bytea(0, '{"total":17}')::text);
		CREATE TABLE numbers (LIKE outbox INCLUDING ALL);
		INSERT INTO numbers (payload) SELECT payload FROM outbox UNION ALL VALUES ('7'), ('9999999999'), ('{}')`)
	if proposed := must(t, d.env(), "adopt", "--table", "numbers"); strings.Contains(proposed, "payload_as") {
		t.Errorf("plain numbers count as large objects:\n%s", proposed)
	}
	sent := relayProposal(t, d, must(t, d.env(), "adopt", "--table", "outbox"))
	contains(t, strings.Join(sent, "\n"), `"total":17`)
}

func TestAdopt_ProposesTheZoneOfTheDatabase(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	d.exec(t, `DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET timezone = %L', current_database(), 'Asia/Tokyo'); END $$;
		SET timezone = 'Asia/Tokyo';
		CREATE TABLE outbox (id serial PRIMARY KEY, payload text, available_at timestamp DEFAULT now(), sent_at timestamp);
		INSERT INTO outbox (payload) VALUES ('{"due":true}')`)
	proposed := must(t, d.env(), "adopt", "--table", "outbox")
	contains(t, proposed, "time_zone", "Asia/Tokyo")
	contains(t, strings.Join(relayProposal(t, d, proposed), "\n"), `"due":true`)
	complains(t, d.env(), exitFailed, []string{"Atlantis", "time zone"}, "adopt", "--table", "outbox", "--time-zone", "Atlantis")
}

func TestAdopt_ProposesATablePartitionedByItsMark(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for mark, c := range map[string]struct{ definition, sent string }{
		"published": {"boolean DEFAULT false", "true"},
		"status":    {"text DEFAULT 'new' CHECK (status IN ('new', 'sent'))", "'sent'"},
	} {
		d := newPG(t)
		d.exec(t, fmt.Sprintf(`CREATE TABLE outbox (id bigserial, payload text, %[1]s %[2]s, PRIMARY KEY (id, %[1]s)) PARTITION BY LIST (%[1]s);
			CREATE TABLE done PARTITION OF outbox FOR VALUES IN (%[3]s);
			CREATE TABLE waiting PARTITION OF outbox DEFAULT;
			INSERT INTO outbox (payload) VALUES ('{}'), ('{}')`, mark, c.definition, c.sent))
		sent := relayProposal(t, d, must(t, d.env(), "adopt", "--table", "outbox"))
		if marked := valueOf(t, d.connect(t), "SELECT count(*) FROM done"); len(sent) != 2 || marked != "2" {
			t.Errorf("by %s: %d sent, %s marked", mark, len(sent), marked)
		}
	}
}
