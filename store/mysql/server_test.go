package mysql

import (
	"errors"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/contract/errclass"
)

func TestFacts_ServersThatCannotBeServed(t *testing.T) {
	statements := facts{variables: map[string]string{"log_bin": "ON", "binlog_format": "STATEMENT"}}
	if err := statements.unfit(); !errclass.IsMisconfigured(err) || errclass.HintOf(err) == "" {
		t.Errorf("a log of statements: %v", err)
	}
	for _, value := range []string{"ON", "1", "NO_LOCK"} {
		if err := (facts{variables: map[string]string{"read_only": value}}).unfit(); !errors.Is(err, errReadOnly) || errclass.IsMisconfigured(err) {
			t.Errorf("read_only=%s: %v", value, err)
		}
	}
	if err := (facts{variables: map[string]string{"read_only": "OFF", "log_bin": "OFF", "binlog_format": "STATEMENT"}}).unfit(); err != nil {
		t.Error(err)
	}
}

// Each of the two settings loses commits by itself.
func TestFacts_ReportsWhatACrashCanLose(t *testing.T) {
	for _, c := range []struct {
		flush, log, sync string
		findings         int
	}{{"1", "ON", "1", 0}, {"1", "OFF", "0", 0}, {"1", "ON", "0", 1}, {"1", "ON", "100", 1}, {"2", "ON", "1", 1}, {"0", "OFF", "1", 1}} {
		f := facts{variables: map[string]string{"innodb_flush_log_at_trx_commit": c.flush, "log_bin": c.log, "sync_binlog": c.sync}}
		if got := f.findings(); len(got) != c.findings {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

// S44: what a server may answer is classed, and none of it is final for a relay that
// runs. S69: a server's words may quote a value.
func TestS44_S69_ErrorsAreClassed(t *testing.T) {
	for number, want := range map[uint16]string{
		1213: "database: deadlock", 1205: "database: locked", 1290: "database: read-only", 1836: "database: read-only",
		1045: "database: login refused", 1146: "database: missing table", 1142: "database: missing right",
		1040: "database: no connection left", 1114: "database: no space left", 1292: "database: statement refused",
	} {
		err := wrap("settle", &mysql.MySQLError{Number: number, Message: "near 'secret'"})
		if errclass.TroubleOf(err) != want || errclass.IsMisconfigured(err) {
			t.Errorf("%d: %q, want %q", number, errclass.TroubleOf(err), want)
		}
		if number == 1292 && strings.Contains(err.Error(), "secret") || !strings.Contains(err.Error(), "near") {
			t.Errorf("want the server's text without the value: %v", err)
		}
	}
	if isStale(&mysql.MySQLError{Number: 1213}) || !isStale(&mysql.MySQLError{Number: 1290}) {
		t.Error("a read-only server is left, a deadlock is not")
	}
}

func TestParseURL(t *testing.T) {
	cfg, err := ParseURL("mysql://app:p%40ss@db:3307/shop?ssl-mode=VERIFY_IDENTITY")
	if err != nil || cfg.Addr != "db:3307" || cfg.User != "app" || cfg.Passwd != "p@ss" || cfg.DBName != "shop" || cfg.TLS.InsecureSkipVerify || cfg.TLS.ServerName != "db" {
		t.Errorf("%+v, %v", cfg, err)
	}
	if cfg, err = ParseURL("mysql://app@db/shop"); err != nil || cfg.Addr != "db:3306" || !cfg.AllowFallbackToPlaintext {
		t.Errorf("%+v, %v", cfg, err)
	}
	if cfg, err = ParseURL("mysql://app@/shop?socket=/run/mysqld.sock"); err != nil || cfg.Net != "unix" || cfg.Addr != "/run/mysqld.sock" {
		t.Errorf("%+v, %v", cfg, err)
	}
	for _, bad := range []string{
		"", "postgres://a@h/d", "mysql:d", "mysql://h", "mysql://h/", "mysql://u:c4nary@h:port/d", "mysql://u:c4nary@/d", "mysql://u:%zzc4nary@h/d",
		"mysql://h/d?charset=latin1", "mysql://h/d?ssl-mode=maybe", "mysql://h/d?ssl-ca=/none",
	} {
		if _, err := ParseURL(bad); err == nil || strings.Contains(err.Error(), "c4nary") {
			t.Errorf("%q: %v", bad, err)
		}
	}
}
