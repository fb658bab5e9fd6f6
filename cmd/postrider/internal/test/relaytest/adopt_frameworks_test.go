package relaytest

import (
	"fmt"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// modulithShop compiles a Spring Modulith application. The result runs it once with a profile,
// and numbers its orders from first.
func modulithShop(t *testing.T, d clitest.Database) func(profile string, first int, settings ...string) {
	classes := t.TempDir()
	path := classes + string(filepath.ListSeparator) + filepath.Join(testenv.Cached(t, "spring-modulith/libs"), "*")
	run := func(name string, args ...string) {
		if out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", name, err, out)
		}
	}
	run("javac", "-proc:none", "-cp", path, "-d", classes, "testdata/modulith/Shop.java")
	u, err := url.Parse(d.URL)
	if err != nil {
		t.Fatal(err)
	}
	password, _ := u.User.Password()
	return func(profile string, first int, settings ...string) {
		run("java", append([]string{
			"-XX:TieredStopAtLevel=1", "-cp", path, "shop.Shop", "--spring.profiles.active=" + profile, fmt.Sprint("--first=", first),
			"--spring.datasource.url=jdbc:postgresql://" + u.Host + u.Path,
			"--spring.datasource.username=" + u.User.Username(), "--spring.datasource.password=" + password,
			"--spring.modulith.events.jdbc.schema-initialization.enabled=true",
			"--spring.task.execution.shutdown.await-termination=true", "--spring.task.execution.shutdown.await-termination-period=1m",
		}, settings...)...)
	}
}

func TestAdopt_SpringModulithRecipes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	shop := modulithShop(t, d)
	relays := func(proposed string, first, n int) {
		t.Helper()
		sent := strings.Join(clitest.RelayProposal(t, d, proposed), "\n")
		if got := strings.Count(sent, `{"order":`); got != n {
			t.Fatalf("%d events were sent, want %d:\n%s", got, n, sent)
		}
		for i := range n {
			clitest.Contains(t, sent, fmt.Sprintf(`{"order":%d}`, first+i))
		}
		if left := clitest.ValueOf(t, d.Connect(t), "SELECT count(*) FROM event_publication WHERE completion_date IS NULL OR status <> 'COMPLETED'"); left != "0" {
			t.Errorf("%s publications are incomplete", left)
		}
	}

	// Spring completes the rows of an empty listener before the relay reads them.
	shop("listener", 0)
	clitest.Contains(t, clitest.Fails(t, d.Env(), "adopt", "--table", "event_publication"), `"publication_date" gives the order`, "--accept-skips")
	proposed := clitest.Must(t, d.Env(), "adopt", "--table", "event_publication", "--accept-skips")
	relays(proposed, 0, 0)
	shop("listener", 20)
	relays(proposed, 20, 20)

	// Rows without a listener wait for the relay, even if Spring tries to resubmit them.
	shop("repository", 40)
	shop("repository", 60, "--spring.modulith.events.republish-outstanding-events-on-restart=true", "--spring.modulith.events.completion-mode=delete")
	const answer = "--sent-column completion_date --take-over --pending FAILED"
	clitest.Contains(t, clitest.Program(t, d.Env(), "adopt", "--table", "event_publication").Errors, answer)
	relays(clitest.Must(t, d.Env(), strings.Fields("adopt --table event_publication --prefix marking "+answer)...), 40, 40)
}

func TestAdopt_MassTransitKeepsDestinationAndExpiry(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		d.CreateFile(t)
		d.Exec(t, `CREATE TABLE outbox (sequence_number `+d.SerialKey()+`, sent_time timestamp NULL DEFAULT '2020-01-01 00:00:00', outbox_id integer DEFAULT 1,
				message_id char(36), message_type varchar(50) DEFAULT 'Pay', body varchar(50) DEFAULT '{}', destination_address varchar(256), expiration_time date);
			INSERT INTO outbox (destination_address, expiration_time)
				VALUES ('queue:cards', NULL), ('queue:expired', '2020-01-02'), ('queue:banks', '2999-01-01')`)
		sent := clitest.RelayProposal(t, d, clitest.Must(t, d.Env(), "adopt", "--table", "outbox"))
		clitest.Contains(t, strings.Join(sent, "\n"), `"topic":"queue:cards"`, `"topic":"queue:banks"`)
		if len(sent) != 2 {
			t.Errorf("sent: %q", sent)
		}
	})
}
