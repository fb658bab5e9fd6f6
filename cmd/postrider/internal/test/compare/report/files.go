package report

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/postrider/postrider/internal/text/input"
)

// These are the files of the repository that [Publish] writes.
const (
	resultsFile = "docs/comparison.json"
	chartFile   = "docs/diagrams/comparison.svg"
	manualPage  = "docs/benchmarks.md"
	readme      = "README.md"
)

const figuresText = `![Bars for the latency, the server's CPU and the drain of Postrider, Debezium and the loop on each database. The tables below have the same figures.](diagrams/comparison.svg)

%s
%s
[The results](comparison.json) have every round, the flags of each run, and further figures of Postrider alone.
`

// Save writes results.json, tables.md and chart.svg into a folder.
func (all Results) Save(folder string) error {
	text, err := all.JSON()
	if err != nil {
		return err
	}
	return write(folder, map[string]string{"results.json": text, "tables.md": all.Markdown(), "chart.svg": all.Chart()})
}

// Publish puts results into the manual of a repository. They replace the published results of their
// databases as a whole, so that the figures of a database are always from one run. It fills the
// marked blocks "comparison" and "sustained" of the manual's page, and "summary" if the README has it.
func Publish(repository string, fresh Results) error {
	for d, m := range fresh {
		if len(m.Unfinished) > 0 {
			return fmt.Errorf("the runs %s did not finish (hint: measure again with -databases %s)", strings.Join(m.Unfinished, ", "), d)
		}
	}
	if len(fresh) == 0 {
		return errors.New("the results are empty")
	}
	all := Results{}
	published, err := Read(filepath.Join(repository, resultsFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	maps.Copy(all, published)
	maps.Copy(all, fresh)

	files := map[string]string{chartFile: all.Chart()}
	if files[resultsFile], err = all.JSON(); err != nil {
		return err
	}
	for _, name := range []string{manualPage, readme} {
		text, err := input.ReadBytes(filepath.Join(repository, name))
		if err != nil {
			return err
		}
		files[name] = string(text)
	}
	for block, text := range map[string]string{
		"comparison": fmt.Sprintf(figuresText, all.conditions(false), all.tables(comparisonTables(), false)),
		"sustained":  all.tables(sustainedTables(), false),
	} {
		var found bool
		if files[manualPage], found = fill(files[manualPage], block, text); !found {
			return fmt.Errorf("%s lacks the markers of the block %q", manualPage, block)
		}
	}
	if all[Postgres] != nil {
		files[readme], _ = fill(files[readme], "summary", all.tables(summaryTables(), false))
	}
	return write(repository, files)
}

// fill replaces what stands between the markers of a block.
func fill(page, block, text string) (_ string, found bool) {
	begin, end := "<!-- make compare-publish: "+block+" -->", "<!-- end of "+block+" -->"
	before, rest, _ := strings.Cut(page, begin)
	_, after, found := strings.Cut(rest, end)
	if !found {
		return page, false
	}
	return before + begin + "\n\n" + text + "\n" + end + after, true
}

func write(folder string, files map[string]string) error {
	for name, text := range files {
		name = filepath.Join(folder, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}
