package migrate

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/text/input"
	"github.com/postrider/postrider/internal/text/instant"
	"github.com/postrider/postrider/outbox"
)

// # A project's own folder of migrations
//
// goose and golang-migrate keep one sequence of versions, and skip a file whose version they have
// passed. So Postrider's migrations get the versions after the folder's last. Each keeps its own
// name behind that version, by which a later release finds what the folder already has:
//
//	00015_customers.sql
//	00016_postrider_00001_outbox.sql

// FormatGolangMigrate is the format of golang-migrate, which only a [Folder] writes. It has no down
// files, so migrating down keeps the tables.
const FormatGolangMigrate outbox.Format = "golang-migrate"

// Folder is a folder of migrations for goose or golang-migrate.
type Folder struct {
	path   string
	format outbox.Format

	latest map[string]string // the file of the highest version, by what follows that version
	last   uint64
	digits int // of the last version
}

var versioned = regexp.MustCompile(`^(\d+)_(.*\.(?:sql|go))$`)

// OpenFolder reads the versions in a folder. It refuses a folder of the other tool, which would
// ignore or misread the new files.
func OpenFolder(path string, format outbox.Format) (*Folder, error) {
	if format != outbox.FormatGoose && format != FormatGolangMigrate {
		return nil, fmt.Errorf("format %q: want goose or golang-migrate", format)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	f := &Folder{path: path, format: format, latest: map[string]string{}, digits: 5}
	if format == FormatGolangMigrate {
		f.digits = 6
	}
	versions := map[string]uint64{}
	for _, entry := range entries {
		match := versioned.FindStringSubmatch(entry.Name())
		if match == nil {
			continue
		}
		name, number, title := match[0], match[1], match[2]
		if tool := toolOf(name); tool != format {
			return nil, fmt.Errorf("%s is named as %s wants it, but the format is %s (hint: pass --format %[2]s)", name, tool, format)
		}
		version, err := strconv.ParseUint(number, 10, 63)
		if err != nil {
			return nil, fmt.Errorf("the version of %s is too large", name)
		}
		if version >= f.last {
			f.last, f.digits = version, len(number)
		}
		if version >= versions[title] {
			versions[title], f.latest[title] = version, name
		}
	}
	return f, nil
}

func toolOf(file string) outbox.Format {
	if strings.HasSuffix(file, ".up.sql") || strings.HasSuffix(file, ".down.sql") {
		return FormatGolangMigrate
	}
	return outbox.FormatGoose
}

// PrintFormat is the format in which Add wants the migrations.
func (f *Folder) PrintFormat() outbox.Format {
	if f.format == FormatGolangMigrate {
		return outbox.FormatSQL
	}
	return f.format
}

// Add writes the printed migrations that the folder lacks, and returns their paths. It changes no
// existing file.
func (f *Folder) Add(printed string, names outbox.Names, now time.Time) (paths []string, err error) {
	type migration struct{ title, text string }
	var missing []migration
	for _, file := range strings.Split("\n"+printed, "\n-- file: ")[1:] {
		name, text, _ := strings.Cut(file, "\n")
		title := labelOf(names) + "_" + name
		if f.format == FormatGolangMigrate {
			title = strings.TrimSuffix(title, ".sql") + ".up.sql"
		}
		present, err := f.has(name, title, text)
		if err != nil {
			return nil, err
		}
		if !present {
			missing = append(missing, migration{title, text})
		}
	}
	for i, version := range f.nextVersions(len(missing), now) {
		path := filepath.Join(f.path, version+"_"+missing[i].title)
		if err := os.WriteFile(path, []byte(missing[i].text), 0o644); err != nil {
			_ = os.Remove(path) // the next run would take a part for the whole
			return paths, err
		}
		paths = append(paths, path)
	}
	return paths, nil
}

// has reports whether the folder has a migration. One without a number of its own applies a
// setting, such as the triggers, and is needed again when that changes.
func (f *Folder) has(name, title, text string) (bool, error) {
	file, found := f.latest[title]
	if !found || versioned.MatchString(name) {
		return found, nil
	}
	stored, err := input.ReadFile(filepath.Join(f.path, file))
	return slices.Equal(strings.Fields(string(stored)), strings.Fields(text)), err
}

// labelOf keeps the files of several outboxes apart.
func labelOf(n outbox.Names) string {
	parts := []string{"postrider"}
	for _, name := range slices.Compact([]string{n.Schema, n.Prefix, n.Table, n.Inbox}) {
		if !slices.Contains([]string{"", "public", "main", "outbox", "inbox"}, name) {
			parts = append(parts, unfitForFiles.ReplaceAllString(name, "-"))
		}
	}
	return strings.Join(parts, "_")
}

var unfitForFiles = regexp.MustCompile(`[^\pL\pN_]`)

// nextVersions continues the folder's sequence. If that consists of times, the new ones end now:
// after what other branches have added, and before the project's next migration.
func (f *Folder) nextVersions(n int, now time.Time) []string {
	const stamp = "20060102150405"
	last, err := time.Parse(stamp, strconv.FormatUint(f.last, 10))
	last = instant.Later(last, now.UTC().Add(-time.Duration(n+1)*time.Second))
	versions := make([]string, n)
	for i := range versions {
		if err == nil {
			versions[i] = last.Add(time.Duration(i+1) * time.Second).Format(stamp)
		} else {
			versions[i] = fmt.Sprintf("%0*d", f.digits, f.last+uint64(i)+1)
		}
	}
	return versions
}
