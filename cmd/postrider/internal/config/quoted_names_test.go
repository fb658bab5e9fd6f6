package config

import (
	"slices"
	"testing"
)

func TestLoad_WarnsOfQuotesAroundTheNameOfAnOutbox(t *testing.T) {
	t.Parallel()
	const prefix = "POSTRIDER_DATABASES__0__PREFIX"
	for _, c := range []struct{ file, variable, want string }{
		{`databases: [{url: "sqlite:a.db", prefix: "${V}"}]`, `V="shop"`, "${V}"},
		{`databases: [{url: "sqlite:a.db", table: "${V}_${W:-events}"}]`, `V='shop'`, "${V}"},
		{`databases: [{url: "sqlite:a.db", schema: "${V}"}]`, `V=main `, "${V}"},
		{`{databases: [{url: "sqlite:a.db"}], consumers: [{name: "${V}"}]}`, `V="billing"`, "${V}"},
		{`databases: [{url: "sqlite:a.db"}]`, prefix + `="shop"`, prefix},
		{``, prefix + `="shop"`, prefix},
		{`databases: [{url: "sqlite:a.db"}]`, prefix + "=shop\r", ""},
		{`databases: [{url: "sqlite:a.db", prefix: "${V}"}]`, `V=shop`, ""},
		{`databases: [{url: "sqlite:a.db", name: "${V}"}]`, `V="shop"`, ""},
	} {
		var got, want []Note
		if c.want != "" {
			want = []Note{UnquotedName(c.want)}
		}
		_, err := load(t, c.file, withEnv(c.variable, "POSTRIDER_DATABASE=sqlite:a.db"), func(s *Sources) {
			s.Note = func(note Note) { got = append(got, note) }
		})
		if !slices.Equal(got, want) {
			t.Errorf("%s with %s: got %v, %v, want %v", c.file, c.variable, got, err, want)
		}
	}
}
