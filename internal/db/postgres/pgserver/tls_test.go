package pgserver

import (
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/test/testutil"
)

func TestVerifyIfAsked(t *testing.T) {
	ca := testutil.ForeignCA(t)
	prefer := []string{"unverified", "plain"}
	for _, c := range []struct {
		text, envMode, envCA string
		want                 []string
	}{
		{text: "postgres://a/shop", want: prefer},
		{text: "postgres://a/shop?sslrootcert=", want: prefer},
		{text: "postgres://a/shop?sslrootcert=" + ca, want: []string{"a"}},
		{text: "postgres://a,10.0.0.2/shop?sslrootcert=" + ca, want: []string{"a", "10.0.0.2"}},
		{text: "host=a sslrootcert = '" + ca + "'", want: []string{"a"}},
		{text: "host=/run/postgresql,a sslrootcert=" + ca, want: []string{"plain", "a"}},
		{text: "postgres://a/shop?ssl=true", want: []string{"a"}},
		{text: "postgres://a/shop", envCA: ca, want: []string{"a"}},
		{text: "postgres://a/shop?sslmode=require", want: []string{"unverified"}},
		{text: "postgres://a/shop?sslmode=prefer&sslrootcert=" + ca, want: prefer},
		{text: "postgres://a/shop?sslrootcert=" + ca, envMode: "prefer", want: prefer},
		{text: "postgres://a/shop?sslmode=disable", envCA: ca, want: []string{"plain"}},
	} {
		t.Setenv("PGSSLMODE", c.envMode)
		t.Setenv("PGSSLROOTCERT", c.envCA)
		cc, err := pgx.ParseConfig(c.text)
		testutil.Must(t, err)
		VerifyIfAsked(cc)
		var got []string // for a verified attempt, the name that the certificate must have
		for _, f := range attempts(&cc.Config) {
			switch {
			case f.TLSConfig == nil:
				got = append(got, "plain")
			case f.TLSConfig.InsecureSkipVerify:
				got = append(got, "unverified")
			default:
				got = append(got, f.TLSConfig.ServerName)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%+v: attempts %v", c, got)
		}
	}
}
