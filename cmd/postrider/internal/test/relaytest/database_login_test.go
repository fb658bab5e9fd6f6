package relaytest

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

const withIAM = "&aws_iam=true&aws_region=eu-west-1"

// eachRDS is not parallel, because the AWS SDK reads the process's environment.
func eachRDS(t *testing.T, test func(*testing.T, clitest.Database, *mockRDS)) {
	for name, newDatabase := range map[string]func(*testing.T) clitest.Database{"postgres": clitest.NewPG, "mariadb": clitest.NewMariaDB} {
		t.Run(name, func(t *testing.T) {
			if name != "postgres" {
				tier.Full(t)
			}
			d := newDatabase(t)
			test(t, d, newMockRDS(t, d))
		})
	}
}

func TestIAM_EachPoolMakesANewTokenForALaterConnection(t *testing.T) {
	eachRDS(t, func(t *testing.T, d clitest.Database, rds *mockRDS) {
		text := rds.url + withIAM
		clitest.Must(t, nil, "migrate", "up", "--database", text)
		plugin := clitest.SQLDrivers[rds.backend.Scheme]
		commands, err := plugin.Open(text, false)
		if err != nil {
			t.Fatal(err)
		}
		adopted, err := plugin.Pool(func() (string, error) { return text, nil }, plugins.SilenceLimit) // also the web page's
		if err != nil {
			t.Fatal(err)
		}
		for name, db := range map[string]*sql.DB{"commands": commands, "adopted": adopted} {
			db.SetMaxIdleConns(0)
			for _, key := range []string{"SECOND", "THIRD"} {
				rds.rotate(key)
				if err := db.PingContext(t.Context()); err != nil {
					t.Errorf("%s with key %s: %v", name, key, err)
				}
			}
			_ = db.Close()
		}

		for _, b := range []config.Broker{
			{URL: "sql+" + text + "&record_only=true"},
			{URLFile: rds.aws.Write(t, "url", "sql+"+rds.url), Options: map[string]any{"record_only": true, "aws_iam": true, "aws_region": "eu-west-1"}},
		} {
			inbox, err := plugins.NewBroker(b, nil)
			if err != nil {
				t.Fatal(err)
			}
			for _, key := range []string{"FOURTH", "FIFTH"} {
				rds.rotate(key)
				clitest.Eventually(t, func() bool { // the first try may take a connection that the rotation has ended
					_, err = inbox.(relay.Checker).Check(t.Context())
					return err == nil
				}, func() string { return fmt.Sprint("SQL inbox with key ", key, ": ", err) })
			}
			_ = inbox.Close(t.Context())
		}
	})
}

func TestIAM_ARelayReconnectsWithNewTokens(t *testing.T) {
	eachRDS(t, func(t *testing.T, d clitest.Database, rds *mockRDS) {
		yaml := fmt.Sprintf("brokers: [{url: 'stdout:'}]\ndatabases:\n  - url: %q\n    aws_iam: true\n    aws_region: eu-west-1\n", rds.url)
		migrate := []string{"migrate", "up"}
		if d.PG != nil {
			yaml, migrate = yaml+"    read: tail\n", append(migrate, "--tail")
		}
		env := []string{"POSTRIDER_CONFIG=" + rds.aws.Write(t, "postrider.yaml", yaml)}
		clitest.Must(t, env, migrate...)
		clitest.Contains(t, clitest.Must(t, env, "config", "print"), "iamuser@", "aws_iam: true")
		clitest.Must(t, env, "status")
		clitest.Contains(t, clitest.Program(t, env, "doctor").Shown(), "checked: ")
		if d.PG != nil && rds.replicationLogins() == 0 {
			t.Error("doctor opened no replication connection")
		}

		rds.rotate("SECOND")
		r, direct := clitest.StartRelay(t, env), d.Connect(t)
		delivers := func(want int) {
			clitest.Must(t, env, "write", "--topic", "t", "--payload", "x")
			clitest.Eventually(t, func() bool {
				var delivered int
				err := direct.QueryRowContext(t.Context(), "SELECT count(*) FROM outbox_delivered").Scan(&delivered)
				return err == nil && delivered == want && (d.PG == nil || rds.replicationLogins() > 0)
			}, r.Errors.String)
		}
		delivers(1)
		rds.rotate("THIRD")
		delivers(2)
		r.Stop()
		if log := r.Errors.String(); strings.Contains(log, "X-Amz") {
			t.Errorf("the log has a token:\n%s", log)
		}
	})
}

func TestIAM_Errors(t *testing.T) {
	eachRDS(t, func(t *testing.T, _ clitest.Database, rds *mockRDS) {
		refuses := func(text string, code int, wants ...string) {
			t.Helper()
			r := clitest.Program(t, nil, "migrate", "up", "--database", text)
			clitest.Contains(t, r.Shown(), wants...)
			if r.Code != code || strings.Contains(r.Shown(), "X-Amz") {
				t.Errorf("exit %d, want %d and no token:\n%s", r.Code, code, r.Shown())
			}
		}
		withoutCA, _, _ := strings.Cut(rds.url, "?")
		refuses(withoutCA+"?"+withIAM, clitest.ExitFailed, "certificate bundle")
		refuses(rds.url+"&aws_iam=true", clitest.ExitFailed, "the region is unknown", "hint: set aws_region")
		refuses(clitest.WithPassword(t, rds.url, clitest.Canary)+withIAM, clitest.ExitMistake, "has a password")
		refuses(rds.url+withIAM+"&sslmode=disable&ssl-mode=DISABLED", clitest.ExitMistake, "a token needs TLS")
		rds.accept("OTHER")
		refuses(rds.url+withIAM, clitest.ExitFailed, "rds-db:connect")
		rds.aws.Write(t, "credentials", "")
		refuses(rds.url+withIAM, clitest.ExitFailed, "get AWS credentials", "hint: give the process an AWS identity")
	})
}
