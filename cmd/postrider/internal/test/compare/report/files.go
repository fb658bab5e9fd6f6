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

// SavedResults is the file in which [Results.Save] keeps every run.
const SavedResults = "results.json"

const figuresText = `![Bars for the latency, the drain, the highest rate and the server's CPU of Postrider, Debezium and the loop on each database. The tables below have the same figures.](diagrams/comparison.svg)

%s
[The results](comparison.json) have every round.
`

// Save writes results.json, tables.md and chart.svg into a folder.
func (all Results) Save(folder string) error {
	text, err := all.JSON()
	if err != nil {
		return err
	}
	return write(folder, map[string]string{SavedResults: text, "tables.md": all.Markdown(), "chart.svg": all.Chart()})
}

// Resume returns what [Results.Save] has written into a folder, or empty results if it has not.
func Resume(folder string) (Results, error) {
	all, err := Read(filepath.Join(folder, SavedResults))
	if errors.Is(err, fs.ErrNotExist) {
		return Results{}, nil
	}
	return all, err
}

// publishable fails unless each figure of a database's tables rests on enough rounds and events.
func (m *Measurement) publishable(d Database) error {
	if m.Samples < LeastSamples {
		return fmt.Errorf("the latencies on %s are of %d events, and need %d", d.title(), m.Samples, LeastSamples)
	}
	for _, t := range comparisonTables() {
		if t.database != d {
			continue
		}
		for _, r := range t.rows {
			for _, name := range r.peers {
				if rounds := len(m.sample(name, r.figure)); name != "" && rounds < LeastRounds {
					return fmt.Errorf(`%s of %s has %d of %d rounds (hint: "make compare" adds the missing runs)`, r.figure, name, rounds, LeastRounds)
				}
			}
		}
	}
	return nil
}

// Publish puts results into the manual of a repository. They replace the published results of their
// databases as a whole, so that the figures of a database are always from one machine and one build.
// It fills the marked block "comparison" of the manual's page, and "summary" if the README has it.
func Publish(repository string, fresh Results) error {
	for d, m := range fresh {
		if err := m.publishable(d); err != nil {
			return err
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
	var found bool
	if files[manualPage], found = fill(files[manualPage], "comparison", fmt.Sprintf(figuresText, all.Markdown())); !found {
		return fmt.Errorf(`%s lacks the markers of the block "comparison"`, manualPage)
	}
	if all[Postgres] != nil {
		files[readme], _ = fill(files[readme], "summary", all.tables(summaryTables()))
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
		// An interruption must not leave half of the results.
		if err := os.WriteFile(name+".new", []byte(text), 0o644); err != nil {
			return err
		}
		if err := os.Rename(name+".new", name); err != nil {
			return err
		}
	}
	return nil
}
