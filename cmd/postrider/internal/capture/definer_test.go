package capture_test

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/capture/capturetest"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

const insertEvent = "INSERT INTO events VALUES ('1', 't', 'k', 'p')"

// wantDefiner requires doctor to have one finding with this text, or none if it is empty.
// Only an action may fail the status.
func wantDefiner(t *testing.T, d capturetest.Database, severity doctor.Severity, text string) {
	t.Helper()
	found, err := d.Coverage().Examine(t.Context(), []config.Capture{events()})
	testutil.Must(t, err)
	if len(found) != min(len(text), 1) || text != "" && (found[0].Severity != severity || !strings.Contains(found[0].Problem, text)) {
		t.Fatalf("want %s %q, got %v", severity, text, found)
	}
	h, err := d.Coverage().Health(t.Context(), []config.Capture{events()})
	if err != nil || (len(h.Losses()) > 0) != (severity == doctor.Action) {
		t.Fatalf("the status has %v, %v", h.Losses(), err)
	}
}

// asLogin accepts that the triggers run as the user.
func asLogin(d capturetest.Database, user string) capturetest.Database {
	d = d.As(user)
	d.AsLogin = true
	return d
}

func wantNoChange(t *testing.T, d capturetest.Database) {
	t.Helper()
	if statements := plan(t, d, events()); len(statements) > 0 {
		t.Fatalf("the installation would run %.60q", statements)
	}
}

func TestDefiner_PostgresUsesTheOwnerOfTheOutbox(t *testing.T) {
	t.Parallel()
	d, server := capturetest.Open(t, "postgres"), testenv.Postgres(t)
	owner := server.Role(t, "NOLOGIN")
	first, second := server.Role(t, "LOGIN IN ROLE "+owner), server.Role(t, "LOGIN IN ROLE "+owner)
	exec := func(text string) {
		t.Helper()
		d.Exec(strings.NewReplacer("{owner}", owner, "{first}", first, "{second}", second).Replace(text))
	}
	exec("CREATE TABLE events" + eventColumns + `; ALTER TABLE events OWNER TO {owner};
		GRANT ALL ON SCHEMA public TO {owner}; GRANT ALL ON ALL TABLES IN SCHEMA public TO {owner}`)
	rollOut(t, asLogin(d, first), events()) // it is no member of the outbox's owner
	wantDefiner(t, d, doctor.Note, first)
	exec("ALTER TABLE postrider ENABLE ROW LEVEL SECURITY")
	wantDefiner(t, d, doctor.Action, "row-level security")
	exec("CREATE POLICY writers ON postrider TO {owner} USING (true)")
	wantDefiner(t, d, doctor.Note, first)

	exec("REVOKE {owner} FROM {first}; ALTER TABLE postrider OWNER TO {owner}")
	wantDefiner(t, d, doctor.Action, first+", which lacks INSERT")
	rollOut(t, d.As(second), events())
	wantDefiner(t, d, "", "")
	wantNoChange(t, d)
	exec("DROP OWNED BY {first}; DROP ROLE {first}, {second}; " + insertEvent)
	captured(t, d, 1)
}

func TestDefiner_TheOwnerAddsPartitionsAfterATakeover(t *testing.T) {
	t.Parallel()
	app := testenv.Postgres(t).Role(t, "LOGIN")
	d := capturetest.Open(t, "postgres")
	d.Exec("GRANT ALL ON SCHEMA public TO " + app + "; GRANT ALL ON ALL TABLES IN SCHEMA public TO " + app)
	owner := asLogin(d, app)
	owner.Exec("CREATE TABLE events" + eventColumns + " PARTITION BY LIST (t)")
	rollOut(t, owner, events())
	rollOut(t, d, events())
	owner.Exec("CREATE TABLE part PARTITION OF events DEFAULT; " + insertEvent)
	captured(t, d, 1)
}

// onMySQL gives a test the table events, and a way to give an account what an installation needs.
func onMySQL(t *testing.T, test func(t *testing.T, d capturetest.Database, server *testenv.MySQLServer, empower func(string), mariaDB bool)) {
	t.Parallel()
	for name, server := range map[string]func(testing.TB) *testenv.MySQLServer{"mariadb": testenv.MariaDB, "mysql": testenv.MySQL} {
		t.Run(name, func(t *testing.T) {
			if name == "mysql" {
				tier.Full(t)
			}
			t.Parallel()
			d := capturetest.Open(t, name)
			schema, err := d.Schema(t.Context())
			testutil.Must(t, err)
			d.Exec("CREATE TABLE events" + eventColumns)
			test(t, d, server(t), func(account string) {
				d.Exec("GRANT ALL ON `" + strings.ReplaceAll(schema, "_", `\_`) + "%`.* TO " + account + "; GRANT SUPER ON *.* TO " + account)
			}, name == "mariadb")
		})
	}
}

func TestDefiner_TheNextLoginTakesATriggerOver(t *testing.T) {
	onMySQL(t, func(t *testing.T, d capturetest.Database, server *testenv.MySQLServer, empower func(string), _ bool) {
		first, second, third := server.User(t), server.User(t), server.User(t)
		empower(first + ", " + second + ", " + third)
		rollOut(t, asLogin(d, first), events())
		wantNoChange(t, d.As(first))
		wantDefiner(t, d.As(second), doctor.Note, first)
		rollOut(t, d.As(second), events())
		d.Exec("DROP USER " + first + "; " + insertEvent)

		d.Exec("REVOKE ALL PRIVILEGES, GRANT OPTION FROM " + second)
		for _, missing := range [][2]string{{"TRIGGER", "ON events"}, {"SELECT", "(id, t, k, p) ON events"}, {"INSERT", "ON postrider"}} {
			wantDefiner(t, d, doctor.Action, "lacks "+missing[0])
			d.Exec("GRANT " + missing[0] + " " + missing[1] + " TO " + second)
		}
		wantDefiner(t, d, doctor.Note, second)
		d.Exec(insertEvent + "; DROP USER " + second)
		wantDefiner(t, d, doctor.Action, "does not exist")
		rollOut(t, d.As(third), events()) // it cannot see that the user is gone
		d.Exec(insertEvent)
		captured(t, d, 3)
	})
}

func TestDefiner_ALoginIsRefusedWithTheStatementsForARole(t *testing.T) {
	onMySQL(t, func(t *testing.T, d capturetest.Database, server *testenv.MySQLServer, empower func(string), _ bool) {
		user := server.User(t)
		empower(user)
		_, err := d.As(user).Installation(t.Context(), []config.Capture{events()}, false)
		_, statements, found := strings.Cut(relay.HintOf(err), "run: ")
		if !found {
			t.Fatalf("got %v, want a refusal", err)
		}
		d.Exec("RENAME TABLE postrider TO absent") // a first import refuses before it creates the outbox
		d.Exec(statements)
		d.Exec("RENAME TABLE absent TO postrider")
		rollOut(t, d.As(user), events())
		d.Exec("DROP USER " + user + "; " + insertEvent)
		wantDefiner(t, d, "", "")
		captured(t, d, 1)
	})
}

func withDefaultRole(d capturetest.Database, user string, mariaDB bool) (role string) {
	role = user + "_role"
	to := map[bool]string{true: " FOR ", false: " TO "}[mariaDB]
	d.Exec("CREATE ROLE " + role + "; GRANT " + role + " TO " + user + "; SET DEFAULT ROLE " + role + to + user)
	return role
}

func TestDefiner_ARoleOutlastsItsLogin(t *testing.T) {
	onMySQL(t, func(t *testing.T, d capturetest.Database, server *testenv.MySQLServer, empower func(string), mariaDB bool) {
		user := server.User(t)
		role := withDefaultRole(d, user, mariaDB)
		empower(role)
		if !mariaDB { // the role's pattern would not apply to the trigger
			if _, err := d.As(user).Installation(t.Context(), []config.Capture{events()}, false); err == nil || !strings.Contains(err.Error(), "would run as") {
				t.Fatalf("got %v, want a refusal", err)
			}
			d.Exec("GRANT ALL ON * TO " + role)
		}
		rollOut(t, asLogin(d, user), events())
		d.Exec(insertEvent)
		if !mariaDB { // MySQL shows a role's own privileges only to an administrator
			wantDefiner(t, d, doctor.Note, user+"@")
			d.Exec("GRANT SELECT ON mysql.* TO " + user)
			rollOut(t, d.As(user), events())
		}
		wantNoChange(t, d.As(user))
		wantNoChange(t, d)
		d.Exec("DROP USER " + user + "; " + insertEvent)
		wantDefiner(t, d, "", "")
		captured(t, d, 2)
		d.Exec("DROP ROLE " + role)
		wantDefiner(t, d, doctor.Action, "does not exist")
	})
}

func TestDefiner_MariaDBRefusesPrivilegesThatAreSplitBetweenUserAndRole(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d, user := capturetest.Open(t, "mariadb"), testenv.MariaDB(t).User(t)
	role := withDefaultRole(d, user, true)
	d.Exec("CREATE TABLE events" + eventColumns + "; GRANT SELECT, TRIGGER, LOCK TABLES ON * TO " + user +
		"; GRANT SUPER ON *.* TO " + user + "; GRANT INSERT, UPDATE, DELETE ON * TO " + role)
	r, err := d.As(user).Coverage().Rollout(t.Context(), []config.Capture{events()}, false)
	if err != nil || r.Refusal == nil || !strings.Contains(r.Refusal.Error(), "lacks INSERT on the outbox") {
		t.Fatalf("got %v, %v", r.Refusal, err)
	}
	rollOut(t, d, events())
	wantNoChange(t, d.As(user)) // it leaves a working trigger alone
	d.Exec("GRANT INSERT ON postrider TO PUBLIC")
	rollOut(t, asLogin(d, user), events())
	wantDefiner(t, d, doctor.Note, user)
	d.Exec(insertEvent)
	captured(t, d, 1)
}

func TestDefiner_TheBootstrapSuperuserNeedsNoSuccessor(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "postgres")
	d.Exec("CREATE TABLE events" + eventColumns)
	rollOut(t, d, events())
	wantDefiner(t, d, "", "")
}

func TestDefiner_HasTheGrantsOfAWiderHost(t *testing.T) {
	onMySQL(t, func(t *testing.T, d capturetest.Database, server *testenv.MySQLServer, _ func(string), _ bool) {
		user := server.User(t)
		local := user + "@'127.0.0.1'"
		d.Exec("CREATE USER " + local + " IDENTIFIED BY '" + testenv.Password + "'; GRANT SUPER ON *.* TO " + local + "; GRANT ALL ON * TO " + user)
		rollOut(t, asLogin(d, user), events())
		d.Exec(insertEvent)
		captured(t, d, 1)
		wantDefiner(t, d, doctor.Note, user+"@127.0.0.1")
		wantDefiner(t, d.As(user), doctor.Note, user+"@127.0.0.1")

		d.Exec("REVOKE INSERT ON * FROM " + user + "; GRANT INSERT ON *.* TO " + user) // a global grant is not shared
		wantDefiner(t, d, doctor.Action, "lacks INSERT")
		wantDefiner(t, d.As(user), doctor.Action, "lacks")
		d.Exec("DROP USER " + local)
	})
}
