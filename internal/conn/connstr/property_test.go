package connstr_test

import (
	"net/url"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/conn/connstr"
	"github.com/postrider/postrider/internal/db/mysql/mysqlurl"
)

func TestDatabase_AURLThatPgxAcceptsKeepsItsMeaning(t *testing.T) {
	meaning := func(text string) []any {
		c, err := pgconn.ParseConfig(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		all := []any{c.Host, c.Port, c.Database, c.User, c.Password, c.RuntimeParams, c.ConnectTimeout, c.TLSConfig != nil && c.TLSConfig.InsecureSkipVerify, c.TLSConfig == nil}
		for _, f := range c.Fallbacks {
			all = append(all, f.Host, f.Port, f.TLSConfig == nil)
		}
		return all
	}
	for _, text := range []string{
		"postgres://", "postgresql:///shop?host=/run/postgresql&port=5433", "postgres://%2Frun%2Fpostgresql/shop",
		"postgres://u:a?b#c+d@[::1]:1,b:2/sh%20op?target_session_attrs=primary", "postgres://u:12?a=b@db/shop",
		"postgres://a:b@db:1/shop?user=u@server&password=p+q&host=other&dbname=d", "postgres://db:1/shop?port=2",
		"postgres://u:p@db/my@shop", "postgres://db/a/b#c", "postgres://u:p@db?connect_timeout=3&application_name=a@b",
		"postgres://db/shop?options=-c%20a%3Db&search_path=a,b&timezone=GMT+1&jit=off&app.tls=1&DateStyle=ISO",
		"postgres://db/shop?sslmode=require&sslmode=disable", "postgres://db/shop?sslmode=disable&ssl=true",
		"postgres://db/shop?ssl=true&sslmode=disable", "postgres://db/shop?sslmode=verify-full",
	} {
		p, err := connstr.Database(text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
		} else if got, want := meaning(p.URL), meaning(text); !reflect.DeepEqual(got, want) {
			t.Errorf("%s became %s:\n got %v\nwant %v", text, p.URL, got, want)
		}
	}
}

// FuzzPassword checks that the driver gets a correctly quoted password from every form.
func FuzzPassword(f *testing.F) {
	for c := ' '; c <= '~'; c++ {
		f.Add(string(c))
		f.Add("a" + string(c) + "%41é" + string(c))
	}
	f.Fuzz(func(t *testing.T, password string) {
		// A keyword in the password makes a list with semicolons look like one of libpq.
		if password == "" || connstr.Control.MatchString(password) || connstr.LibpqSeparator.MatchString(`"`+password) || !utf8.ValidString(password) {
			t.Skip()
		}
		login := url.UserPassword("u", password).String()
		for _, text := range []string{
			"postgresql+psycopg://" + login + "@db/shop",
			"jdbc:postgresql://db/shop?user=u&password=" + connstr.Escape(password, ""),
			"host=db user=u password='" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(password) + "' dbname=shop",
			`Host=db;Username=u;Password="` + strings.ReplaceAll(password, `"`, `""`) + `";Database=shop`,
		} {
			p, err := connstr.Database(text)
			if err != nil {
				t.Fatalf("%s: %v", text, err)
			}
			if c, err := pgconn.ParseConfig(p.URL); err != nil || c.Password != password || c.Host != "db" {
				t.Fatalf("%s became %s: %v", text, p.URL, err)
			}
		}
		for _, text := range []string{"mysql2://" + login + "@db/shop", "u:" + password + "@tcp(db)/shop"} {
			p, err := connstr.Database(text)
			if err != nil {
				t.Fatalf("%s: %v", text, err)
			}
			if c, err := mysqlurl.Parse(p.URL); err != nil || c.Passwd != password || c.Addr != "db:3306" {
				t.Fatalf("%s became %s: %v", text, p.URL, err)
			}
		}
	})
}

// FuzzParse checks that no text causes a panic, and that the URL of a database server stops
// changing when it is parsed repeatedly.
func FuzzParse(f *testing.F) {
	for _, text := range []string{
		"postgres://u:p@ss@a:1,b/shop?ssl=true&x=y", "jdbc:mysql://db/shop?user=u&password=p", "u:p@tcp(db)/shop?tls=true",
		"host=db password='a b' port=1", "Host=db;Username=u;Password=\"a\"", "sqlite:///a.db?x", "nats://u:p@a,nats://b?x=y", "sql+file:a.db",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = connstr.Broker(text)
		p, err := connstr.Database(text)
		if err != nil || !strings.HasPrefix(p.URL, "postgres://") && !strings.HasPrefix(p.URL, "mysql://") {
			return
		}
		second, err := connstr.Database(p.URL)
		if err != nil {
			return
		}
		if third, err := connstr.Database(second.URL); err != nil || third.URL != second.URL {
			t.Errorf("%q became %q, %q and %q: %v", text, p.URL, second.URL, third.URL, err)
		}
	})
}
