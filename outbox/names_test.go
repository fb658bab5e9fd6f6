package outbox

import (
	"errors"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestExpand(t *testing.T) {
	n := Names{Schema: "My Tenant", Prefix: `Out"box`}
	for in, want := range map[string]string{
		"SELECT FROM {{outbox}}":  `SELECT FROM "My Tenant"."Out""box"`,
		"{{delivered_3}}{{dead}}": `"My Tenant"."Out""box_delivered_3""My Tenant"."Out""box_dead"`,
		"{{name:outbox_hot}}":     `"Out""box_hot"`,
		"{{schema}}.{{inbox}}":    `"My Tenant"."My Tenant"."inbox"`,
		"{{doorbell}} {{x}":       "{{doorbell}} {{x}",
		"{{":                      "{{",
		"{{name:doorbell}}":       "{{name:doorbell}}",
	} {
		if got := n.Expand(Postgres, in); got != want {
			t.Errorf("Expand(%q) = %q, want %q", in, got, want)
		}
	}
	if got := (Names{}).Expand(SQLite, "{{outbox}}"); got != `"main"."outbox"` {
		t.Errorf("got %s", got)
	}
	if got := (Names{Prefix: "a`b"}).Expand(MySQL, "{{outbox}} {{name:outbox_hot}}"); got != "`a``b` `a``b_hot`" {
		t.Errorf("got %s", got)
	}
	if got := (Names{Schema: "shop"}).Expand(MySQL, "{{outbox}}"); got != "`shop`.`outbox`" {
		t.Errorf("got %s", got)
	}
	if got := (Names{Prefix: "shop"}).Expand(Postgres, "{{outbox}} {{dead}}"); got != `"public"."shop" "public"."shop_dead"` {
		t.Errorf("got %s", got)
	}
	if got := (Names{Table: "events"}).Expand(Postgres, "{{outbox}} {{dead}}"); got != `"public"."events" "public"."outbox_dead"` {
		t.Errorf("got %s", got)
	}
}

func TestExpand_NamesAsMySQLStrings(t *testing.T) {
	for n, want := range map[Names]string{
		{}: "DATABASE() 'outbox' 'outbox_key' {{text:x}}",
		{Schema: "shop", Table: `'\`, Prefix: "é"}: "'shop' x'275c' x'c3a95f6b6579' {{text:x}}",
	} {
		if got := n.Expand(MySQL, "{{text:schema}} {{text:outbox}} {{text:outbox_key}} {{text:x}}"); got != want {
			t.Errorf("%+v: got %s, want %s", n, got, want)
		}
	}
}

func FuzzExpand(f *testing.F) {
	f.Add("out", "INSERT INTO {{outbox}} {{name:outbox_hot}} {{x")
	f.Add(`a"b{{dead}}`, "{{{{outbox}}}}")
	f.Fuzz(func(t *testing.T, prefix, sql string) {
		n := Names{Prefix: prefix}
		got := n.Expand(Postgres, sql)
		if !strings.Contains(sql, "{{") && got != sql {
			t.Fatalf("%q became %q", sql, got)
		}
		if prefix == "" || strings.ContainsAny(sql, "{}") {
			return
		}
		// Names are never expanded again, whatever they contain.
		want := `"public".` + Postgres.quote(prefix+"_dead") + sql
		if got := n.Expand(Postgres, "{{dead}}"+sql); got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	})
}

func TestNames_Validate(t *testing.T) {
	for _, n := range []Names{
		{},
		{Schema: "My Tenant"},
		{Prefix: `Out"box`},
		{Table: "été"},
		{Table: "outbox_key"},
		{Schema: strings.Repeat("s", 63), Prefix: strings.Repeat("p", 63-longest(nameTails)), Inbox: "x.y", Table: "a'b$1"},
	} {
		if err := n.Validate(Postgres); err != nil {
			t.Errorf("%+v: %v", n, err)
		}
	}
	var bad *NameError
	if err := (Names{Table: "a "}).Validate(MySQL); !errors.As(err, &bad) || bad.Field != "Table" {
		t.Errorf("a space at the end: %v", err)
	}
	for _, c := range []struct {
		n     Names
		field string
	}{
		{Names{Schema: strings.Repeat("s", 64)}, "Schema"},
		{Names{Prefix: strings.Repeat("p", 64-longest(nameTails))}, "Prefix"},
		{Names{Table: "a\x00b"}, "Table"},
		{Names{Table: "a\nb"}, "Table"},
		{Names{Inbox: "a;b"}, "Inbox"},
		{Names{Prefix: "a--b"}, "Prefix"},
		{Names{Prefix: "a$postrider$"}, "Prefix"},
		{Names{Prefix: "${a}"}, "Prefix"},
		{Names{Prefix: "{{dead}}"}, "Prefix"},
		{Names{Schema: "\xff"}, "Schema"},
		{Names{Table: "outbox_dead"}, "Table"},
		{Names{Inbox: "outbox"}, "Inbox"},
		{Names{Inbox: "outbox_lane"}, "Inbox"},
		{Names{Inbox: strings.Repeat("i", 64-longest(inboxTails))}, "Inbox"},
		{Names{Prefix: "inbox", Table: "events"}, "Inbox"}, // two tables inbox_dead
	} {
		var bad *NameError
		if err := c.n.Validate(Postgres); !errors.As(err, &bad) || bad.Field != c.field {
			t.Errorf("%+v: got %v, want a *NameError of %s", c.n, err, c.field)
		}
	}
}

// The list that decides how long a prefix may be is the one of the files.
func TestNameTails_AreThoseOfTheMigrations(t *testing.T) {
	token := regexp.MustCompile(`\{\{(?:name:)?([a-z0-9_]+)\}\}`)
	used, usedInbox := map[string]bool{}, map[string]bool{}
	err := fs.WalkDir(files, "migrations", func(p string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		text, err := fs.ReadFile(files, p)
		for _, m := range token.FindAllStringSubmatch(string(text), -1) {
			bare := Names{Table: "T", Prefix: "P", Inbox: "I"}.bare(m[1])
			if tail, ok := strings.CutPrefix(bare, "P_"); ok {
				used[tail] = true
			} else if tail, ok := strings.CutPrefix(bare, "I_"); ok {
				usedInbox[tail] = true
			} else if bare == "" && m[1] != "doorbell" && m[1] != "schema" {
				t.Errorf("%s: unknown name %s", p, m[0])
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	hubTails := []string{"note", "noting", "schema"} // a migration changes these where a hub or the command has made them
	for _, c := range []struct {
		used  map[string]bool
		tails []string
	}{{used, slices.Concat(nameTails, hubTails)}, {usedInbox, inboxTails}} {
		if got := slices.Sorted(maps.Keys(c.used)); !slices.Equal(got, slices.Sorted(slices.Values(c.tails))) {
			t.Errorf("the migrations have %v, the list %v", got, c.tails)
		}
	}
}
