package awsauth

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/db/mysql/mysqlurl"
)

func TestParseURL(t *testing.T) {
	for text, want := range map[string]string{
		"postgres://u:p@h/d?options=a+b%20c&":                        "postgres://u:p@h/d?options=a+b%20c&",
		"sqlite:what?.db":                                            "sqlite:what?.db",
		"postgres://u:p@h/d?aws_iam=false&aws_region=x&a=b":          "postgres://u:p@h/d?a=b",
		"postgres://u@h/d?aws_iam=true&options=a+b%20c":              "postgres://u@h:5432/d?options=a+b%20c&sslmode=verify-full",
		"sql+postgresql://u@[::1]:1/d?sslmode=require&aws_iam=1":     "sql+postgresql://u@[::1]:1/d?sslmode=require",
		"mysql://u@h/d?aws_iam=true":                                 "mysql://u@h:3306/d?enable-cleartext-plugin=true&ssl-mode=VERIFY_IDENTITY",
		"mysql://u@h/d?aws_iam=true&ssl-mode=required&aws_profile=p": "mysql://u@h:3306/d?enable-cleartext-plugin=true&ssl-mode=REQUIRED",
	} {
		if u, err := ParseURL(text); err != nil || u.Unsigned != want {
			t.Errorf("%s: %s, %v; want %s", text, u.Unsigned, err, want)
		}
	}
}

func TestParseURL_Mistakes(t *testing.T) {
	const pg, my = "postgres://u@h/d?aws_iam=true", "mysql://u@h/d?aws_iam=true"
	for text, want := range map[string]string{
		pg + "&sslmode=disable":                  "needs TLS",
		pg + "&sslmode=prefer":                   "needs TLS",
		pg + "&sslmode=require&ssl%6dode=allow":  "needs TLS",
		my + "&ssl-mode=PREFERRED":               "needs TLS",
		my + "&socket=mysql.sock":                "socket",
		pg + "&host=other":                       "host",
		pg + "&password=hidden":                  "password",
		pg + "&aws_region=Ireland":               "not the name of a region",
		pg + "&aws_iam=maybe":                    "not true or false",
		"postgres://u@h/d?aws_region=eu-west-1":  "only with aws_iam",
		"postgres://u:hidden@h/d?aws_iam=true":   "has a password",
		"postgres://u:hidden/x@h/d?aws_iam=true": "one host",
		"postgres://h/d?aws_iam=true":            "user",
		"postgres://u@a,b/d?aws_iam=true":        "one host",
		"postgres://u@/d?aws_iam=true":           "one host",
		"sqlite:app.db?aws_iam=true":             "only PostgreSQL",
	} {
		if _, err := ParseURL(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func TestRegionOf(t *testing.T) {
	for host, want := range map[string]string{
		"shop.cluster-ro-abc.us-gov-west-1.rds.amazonaws.com": "us-gov-west-1",
		"shop.abc.rds.cn-north-1.amazonaws.com.cn":            "cn-north-1",
		"shop.abc.cn-north-1.rds.amazonaws.com.cn":            "cn-north-1",
		"b-1.shop.abc.c2.kafka.EU-CENTRAL-1.amazonaws.com.":   "eu-central-1",
		"shop.global-abc.global.rds.amazonaws.com":            "",
		"db.eu-west-1.example.com":                            "",
	} {
		if got := RegionOf(host); got != want {
			t.Errorf("%s: %q, want %q", host, got, want)
		}
	}
}

// However a URL is written, the drivers never connect without TLS for an IAM login.
func FuzzParseURL(f *testing.F) {
	for _, rest := range []string{"h/d?", "h/d?sslmode=require&", "h:1/d?ssl-mode=required&", "%2Fdir/d?", "h/d#?", "h/d? sslmode =disable&"} {
		f.Add(rest)
	}
	f.Fuzz(func(t *testing.T, rest string) {
		for _, file := range []string{"cert", "key", "file", "ssl-ca"} {
			if strings.Contains(rest, file) {
				t.Skip("the drivers would read a file")
			}
		}
		if u, _ := ParseURL("postgres://u@" + rest + "aws_iam=true"); u.IAM() {
			if cfg, err := pgconn.ParseConfig(u.Unsigned); err == nil && (cfg.TLSConfig == nil || len(cfg.Fallbacks) > 0) {
				t.Errorf("%s may connect without TLS", u.Unsigned)
			}
		}
		if u, _ := ParseURL("mysql://u@" + rest + "aws_iam=true"); u.IAM() {
			if cfg, err := mysqlurl.Parse(u.Unsigned); err == nil && (cfg.TLS == nil || cfg.AllowFallbackToPlaintext) {
				t.Errorf("%s may connect without TLS", u.Unsigned)
			}
		}
	})
}
