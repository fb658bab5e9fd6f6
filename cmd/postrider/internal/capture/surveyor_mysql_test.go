package capture_test

import (
	"database/sql"
	"path"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/capture/capturetest"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/db/mysql/mysqlurl"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func openMySQL(t *testing.T, url string) *capture.Database {
	t.Helper()
	cfg, err := mysqlurl.Parse(url)
	testutil.Must(t, err)
	connector, err := mysqlurl.NewConnector(cfg)
	testutil.Must(t, err)
	db := sql.OpenDB(connector)
	t.Cleanup(func() { testutil.Must(t, db.Close()) })
	d, err := capture.New(db, outbox.MySQL, outbox.Names{Prefix: "postrider"})
	testutil.Must(t, err)
	return d
}

func TestHealth_AUserWhoCannotSeeTheTriggerSaysSoAndRecordsNothing(t *testing.T) {
	t.Parallel()
	tier.Full(t)
	for name, server := range map[string]*testenv.MySQLServer{"mariadb": testenv.MariaDB(t), "mysql": testenv.MySQL(t)} {
		owner, user := capturetest.Open(t, name), server.User(t)
		schema, err := owner.Schema(t.Context())
		testutil.Must(t, err)
		owner.Exec("CREATE TABLE events" + eventColumns + "; GRANT SELECT, INSERT, UPDATE ON postrider_tracked TO " + user)
		rollOut(t, owner, events())
		owner.Exec("INSERT INTO events VALUES ('1', 't', 'k', 'p')")
		watch := func(entry config.Capture) capture.Health {
			relay := openMySQL(t, server.URL(user, schema))
			h, err := relay.Coverage().Health(t.Context(), []config.Capture{entry})
			testutil.Must(t, err)
			testutil.Must(t, relay.Coverage().Record(t.Context(), h))
			return h
		}
		for _, entry := range []config.Capture{events(), pattern(t, owner, "events")} {
			if h := watch(entry); h.Unchecked == nil || len(h.Losses()) > 0 {
				t.Errorf("%s, without TRIGGER: %+v", name, h)
			}
		}
		wantHealth(t, owner, 0, 0, events())

		owner.Exec("GRANT TRIGGER ON events TO " + user)
		dropTriggers(t, owner)
		if h := watch(events()); h.Unchecked != nil || len(h.Uncaptured) != 1 {
			t.Errorf("%s, with TRIGGER: %+v", name, h)
		}
		owner.Install(events())
		wantHealth(t, owner, 0, 1, events())
	}
}

func TestLog_KnowsWhatTheBinaryLogLeavesOut(t *testing.T) {
	t.Parallel()
	tier.Full(t)
	server := testenv.StartMariaDB(t, testenv.MySQLConfig{Options: []string{"--log-bin", "--binlog-ignore-db=unlogged"}})
	url := server.Database(t)
	schema, _, _ := strings.Cut(path.Base(url), "?")
	server.Exec(t, "CREATE DATABASE unlogged; CREATE TABLE unlogged.events (id int); CREATE TABLE "+schema+".events (id int)")
	log, err := openMySQL(t, url).Log(t.Context(), "")
	if err != nil || log.FiltersHidden || !log.Unlogged[capture.TableName{Schema: "unlogged", Name: "events"}] || log.Unlogged[capture.TableName{Schema: schema, Name: "events"}] {
		t.Errorf("got %+v, %v", log, err)
	}
	user := server.User(t)
	server.Exec(t, "GRANT SELECT ON "+schema+".* TO "+user)
	if log, err := openMySQL(t, server.URL(user, schema)).Log(t.Context(), ""); err != nil || !log.FiltersHidden {
		t.Errorf("without the privilege: %+v, %v", log, err)
	}
}
