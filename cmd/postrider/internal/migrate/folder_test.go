package migrate

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

func TestFolder_AddsWhatIsMissingAfterTheLastVersion(t *testing.T) {
	const printed = "-- file: 1_a.sql\nA;\n\n-- file: setting.sql\nON;\n"
	goose, other := outbox.FormatGoose, FormatGolangMigrate
	for name, c := range map[string]struct {
		format              outbox.Format
		has, content, table string
		want                string
	}{
		"empty":             {format: goose, want: "00001_postrider_1_a.sql 00002_postrider_setting.sql"},
		"no padding":        {format: goose, has: "9_x.sql 10_y.go embed.go", want: "11_postrider_1_a.sql 12_postrider_setting.sql"},
		"times":             {format: goose, has: "20240101000000_x.sql", want: "20260101115958_postrider_1_a.sql 20260101115959_postrider_setting.sql"},
		"a clock ahead":     {format: goose, has: "20260101135959_x.sql", want: "20260101140000_postrider_1_a.sql 20260101140001_postrider_setting.sql"},
		"golang-migrate":    {format: other, has: "007_x.up.sql 007_x.down.sql", want: "008_postrider_1_a.up.sql 009_postrider_setting.up.sql"},
		"up to date":        {format: goose, has: "3_postrider_1_a.sql 4_postrider_setting.sql", content: "ON;\r\n", table: "outbox"},
		"a changed setting": {format: goose, has: "3_postrider_1_a.sql 4_postrider_setting.sql", content: "OFF;", want: "5_postrider_setting.sql"},
		"a second outbox":   {format: goose, has: "3_postrider_1_a.sql", table: "../b", want: "4_postrider_---b_1_a.sql 5_postrider_---b_setting.sql"},
		"the wrong tool":    {format: goose, has: "1_x.up.sql", want: "1_x.up.sql is named as golang-migrate wants it, but the format is goose (hint: pass --format golang-migrate)"},
		"another format":    {format: outbox.FormatFlyway, want: `format "flyway": want goose or golang-migrate`},
		"a huge version":    {format: goose, has: "99999999999999999999_x.sql", want: "the version of 99999999999999999999_x.sql is too large"},
	} {
		dir := t.TempDir()
		for file := range strings.FieldsSeq(c.has) {
			testutil.Must(t, os.WriteFile(filepath.Join(dir, file), []byte(c.content), 0o600))
		}
		var got string
		if folder, err := OpenFolder(dir, c.format); err != nil {
			got = err.Error()
		} else {
			paths, err := folder.Add(printed, outbox.Names{Table: c.table}, time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC))
			testutil.Must(t, err)
			got = strings.ReplaceAll(strings.Join(paths, " "), dir+string(filepath.Separator), "")
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
