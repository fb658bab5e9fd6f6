package outbox

import (
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// editedFiles returns the embedded migrations with one text replaced in each.
func editedFiles(t *testing.T, from, to string) fs.FS {
	t.Helper()
	names, err := fs.Glob(files, "migrations/*/*.sql")
	if err != nil {
		t.Fatal(err)
	}
	edited := fstest.MapFS{}
	for _, name := range names {
		text, err := fs.ReadFile(files, name)
		if err != nil {
			t.Fatal(err)
		}
		edited[name] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(string(text), from, to))}
	}
	return edited
}

func TestMigrations_AreTheSameWithTheLineEndsOfWindows(t *testing.T) {
	for _, d := range []Dialect{Postgres, MySQL, SQLite} {
		want, err := readTemplates(files, d, MigrationOptions{})
		if err != nil {
			t.Fatal(err)
		}
		got, err := readTemplates(editedFiles(t, "\n", "\r\n"), d, MigrationOptions{})
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: CRLF changes the migrations, with the error %v", d, err)
		}
	}
}

func TestMigrations_AMissingMarkerIsAnError(t *testing.T) {
	for _, marker := range []string{gooseUp, gooseDown} {
		_, err := readTemplates(editedFiles(t, marker, ""), SQLite, MigrationOptions{})
		if err == nil || !strings.Contains(err.Error(), "00001_outbox.sql: want the line") {
			t.Errorf("without %q: error %v", marker, err)
		}
	}
}
