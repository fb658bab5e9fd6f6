//go:build unix

package manual

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// These tests run the recipes that a page shows without a transcript.

// openRecipe returns a shell with Postrider's tables in PostgreSQL, and with the files of a page
// whose transcript another test follows.
func openRecipe(t *testing.T, page string) *reader {
	t.Helper()
	r := openOnPostgres(t, "docs/guides/sql.md")
	text, err := os.ReadFile(filepath.Join(repository, page))
	testutil.Must(t, err)
	r.page, r.steps = string(text), nil
	_, files := readPage(r.page)
	for name, content := range files {
		r.save(name, content)
	}
	r.run("postrider migrate up")
	return r
}

// python runs a program of testdata beside the page's files, and expects its output.
func (r *reader) python(program, want string) {
	r.t.Helper()
	cmd := exec.CommandContext(r.t.Context(), testenv.Cached(r.t, "recipes/bin/python3"), "-B", "testdata/"+program)
	cmd.Env = []string{
		"PATH=" + filepath.Dir(testenv.Command(r.t)),
		"PYTHONPATH=" + r.dir + ":" + repository + "/sdk/python/src",
		"DATABASE_URL=" + r.run(`printf %s "$DATABASE_URL"`),
	}
	got, err := cmd.CombinedOutput()
	if err != nil || !strings.HasSuffix(string(got), want+"\n") {
		r.t.Errorf("%s: %v\n%s\nwant %s", program, err, got, want)
	}
}

func TestRecipe_WriteOnlyOnce(t *testing.T) {
	t.Parallel()
	r := openRecipe(t, "docs/guides/sql.md")
	const sixWriters = `seq 6 | xargs -P6 -I{} psql "$DATABASE_URL" -q -v ON_ERROR_STOP=1 -f welcome.sql`
	r.psql("BEGIN;\n" + r.block("inbox_claim") + "ROLLBACK")
	r.run(sixWriters + "\npostrider relay --once --broker stdout:\n" + sixWriters)
	if got := r.psql("SELECT count(*) FROM outbox; SELECT count(*) FROM outbox_delivered"); got != "0\n1" {
		t.Errorf("waiting and delivered events: %q", got)
	}

	const sameID = "INSERT INTO outbox (topic, event_id) SELECT topic, event_id FROM outbox_delivered;"
	if got := r.psql(sameID + sameID + "SELECT count(*) FROM outbox"); got != "2" {
		t.Errorf("a repeated event_id made %s rows, but the page says that it prevents none", got)
	}
}

func TestRecipe_Encryption(t *testing.T) {
	t.Parallel()
	r := openRecipe(t, "docs/guides/sql.md")
	r.python("try_sealed.py", "[b'card old', b'card new']")
	if got := r.psql("SELECT count(*) FROM outbox_delivered WHERE position('card ' IN payload) = 0"); got != "2" {
		t.Errorf("%s of 2 delivered events are without their plain text", got)
	}
}

func TestRecipe_Protobuf(t *testing.T) {
	t.Parallel()
	openRecipe(t, "docs/guides/avro.md").python("try_framed.py", "application/x-protobuf 999 ['orders-value']")
}

func TestRecipe_Dramatiq(t *testing.T) {
	t.Parallel()
	r := openRecipe(t, "docs/guides/celery.md")
	r.python("try_jobs.py", "['committed']")
	if used := r.psql("SELECT attempts FROM outbox_delivered"); used != "0" {
		t.Errorf("the broker's outage used %q attempts", used)
	}
}

// An update is under way when the snapshot begins, and writes its event only once the snapshot waits.
func TestRecipe_SnapshotOfExistingRows(t *testing.T) {
	t.Parallel()
	r := openRecipe(t, "docs/guides/replay.md")
	r.psql("CREATE TABLE orders (id int PRIMARY KEY, state text); INSERT INTO orders VALUES (17, 'open')")
	r.save("update.sql", `BEGIN;
		UPDATE orders SET state = 'paid';
		\! touch updated
		DO $$ BEGIN
			WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))) LOOP
				PERFORM pg_sleep(0.01);
			END LOOP;
		END $$;
		SELECT outbox_write('orders', '17', 'order.paid', '{}');
		COMMIT;`)
	r.run(`psql "$DATABASE_URL" -f update.sql >update.log 2>&1 &`)
	r.await("test -e updated")
	const want = "order.paid|{}\n" + `order.snapshot|{"id":17,"state":"paid"}`
	if got := r.psql(r.block("FOR SHARE") + "SELECT type, convert_from(payload, 'UTF8') FROM outbox ORDER BY id"); got != want {
		t.Errorf("the outbox has:\n%s", got)
	}
}

func TestRecipe_CorrectADeadLetter(t *testing.T) {
	t.Parallel()
	r := openRecipe(t, "docs/guides/operator-commands.md")
	id := r.psql(`SELECT outbox_write('orders', '17', 'order.paid', '{"cents":"many"}')`)
	r.run("postrider cancel --all --yes")
	r.psql(strings.Replace(r.block("UPDATE outbox_dead"), "EVENT_ID", id, 1))
	sent := r.run(fmt.Sprintf("postrider dead retry %s --yes\npostrider relay --once --broker stdout:", id))
	if !strings.Contains(sent, `"payload":{"cents":999}`) {
		t.Errorf("the corrected payload was not sent:\n%s", sent)
	}
}
