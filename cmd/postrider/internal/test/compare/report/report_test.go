package report

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

func measured(contestants map[string][]Figures) *Measurement {
	return &Measurement{Version: "1", Cores: 2, Rounds: 3, Events: 200_000, Rate: 500, Contestants: contestants}
}

// complete has every figure that a table can show, with a value of the greatest usual length.
func complete() Results {
	all := Results{}
	for _, t := range slices.Concat(comparisonTables(), sustainedTables()) {
		if all[t.database] == nil {
			all[t.database] = measured(map[string][]Figures{})
		}
		for _, r := range t.rows {
			for i, name := range r.peers {
				rounds := all[t.database].Contestants
				if name == "" {
					continue
				} else if rounds[name] == nil {
					rounds[name] = []Figures{{}}
				}
				if rounds[name][0][r.figure] = float64(100 * (i + 1)); r.figure == DrainRate || r.figure == CleanRate {
					rounds[name][0][r.figure] *= 1000
				}
			}
		}
	}
	return all
}

func TestMarkdown_ShowsMediansRangesAndRatiosOfWhatWasMeasured(t *testing.T) {
	got := Results{Postgres: measured(map[string][]Figures{
		"postrider":        {{DrainRate: 30_012}, {DrainRate: 90_000}, {DrainRate: 20_000}},
		"postrider-0s":     {{DrainRate: 1, CleanRate: 45_000}},
		"debezium":         {{DrainRate: 50_000}, {DrainRate: 30_000}},
		"debezium-cleanup": {{DrainRate: 2, CleanRate: 22_500}},
		"debezium-kafka":   {{P99: 14.2}},
	})}.Markdown()
	const want = `- PostgreSQL 1 on 2 cores: the median of 3 rounds, with 500 events/s and backlogs of 200,000.

| PostgreSQL to JetStream | Postrider | Debezium | Postrider ÷ Debezium |
|---|---|---|---|
| Drain, events/s | 30,000 (20,000–90,000) | 40,000 (30,000–50,000) | 0.75 |
| Drain with clean-up and without history, events/s | 45,000 | 22,500 | 2.00 |

| PostgreSQL to Kafka | Debezium |
|---|---|
| Commit to consumer, p99 in ms | 14 |
`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestNumber_KeepsTheDigitsThatMatter(t *testing.T) {
	for v, want := range map[float64]string{0: "0", 0.543: "0.54", 1: "1", 5.64: "5.6", 34.4: "34", 99.7: "100", 457.2: "457", 1312: "1,310", 42_249: "42,200", -1.26: "-1.3"} {
		if got := number(v); got != want {
			t.Errorf("%v is %q, want %q", v, got, want)
		}
	}
}

type image struct {
	Height float64 `xml:"height,attr"`
	Bars   []struct {
		Class string  `xml:"class,attr"`
		X     float64 `xml:"x,attr"`
		Y     float64 `xml:"y,attr"`
		Width float64 `xml:"width,attr"`
	} `xml:"rect"`
	Texts []string `xml:"text"`
}

func drawn(t *testing.T, all Results) (svg image) {
	t.Helper()
	testutil.Must(t, xml.Unmarshal([]byte(all.Chart()), &svg))
	svg.Bars = svg.Bars[1:] // the first is the background
	return svg
}

func TestChart_DrawsTheMediansToScale(t *testing.T) {
	svg := drawn(t, Results{MongoDB: measured(map[string][]Figures{
		"postrider-mongodb": {{P99: 1}, {P99: 10}, {P99: 500}},
		"debezium-mongodb":  {{P99: 40}},
	})})
	if b := svg.Bars; len(b) != 2 || b[0].Class != "Postrider" || b[1].Class != "Debezium" || b[0].Width == 0 || 4*b[0].Width != b[1].Width {
		t.Errorf("bars %+v, want two of which the second is four times as long", b)
	}
	if text := strings.Join(svg.Texts, "|"); !strings.Contains(text, "p99 in ms|Shorter is better.|Postrider|10|Debezium|40|") || strings.Contains(text, "Drain") {
		t.Errorf("texts %s", text)
	}
}

func TestChart_HasRoomForEveryBar(t *testing.T) {
	svg := drawn(t, complete())
	if want := len(headlines(Postgres)) * (3 + 3 + 3); len(svg.Bars) != want {
		t.Errorf("%d bars, want %d", len(svg.Bars), want)
	}
	for _, b := range svg.Bars {
		if b.X+b.Width+valueWidth > chartWidth || b.Y+lineHeight > svg.Height {
			t.Errorf("%+v leaves the image", b)
		}
	}
}

const readmeText = "Before\n\n<!-- make compare-publish: summary -->\nold\n<!-- end of summary -->\n\nAfter\n"

// repository has a copy of the manual's real page.
func repository(t *testing.T) (folder string, read func(name string) string) {
	page, err := os.ReadFile(filepath.Join("../../../../../..", manualPage))
	testutil.Must(t, err)
	folder = t.TempDir()
	testutil.Must(t, write(folder, map[string]string{manualPage: string(page), readme: readmeText}))
	return folder, func(name string) string {
		text, err := os.ReadFile(filepath.Join(folder, name))
		testutil.Must(t, err)
		return string(text)
	}
}

func TestPublish_ReplacesOnlyTheMeasuredDatabases(t *testing.T) {
	folder, read := repository(t)
	testutil.Must(t, complete().Save(filepath.Join(folder, "bin")))
	saved, err := Read(filepath.Join(folder, "bin/results.json"))
	testutil.Must(t, err)
	testutil.Must(t, Publish(folder, saved))
	whole := read(manualPage)
	if testutil.Must(t, Publish(folder, saved)); read(manualPage) != whole {
		t.Error("the same results have changed the page")
	}

	testutil.Must(t, Publish(folder, Results{MongoDB: measured(map[string][]Figures{"postrider-mongodb": {{P99: 777}}})}))
	page := read(manualPage)
	for _, want := range []string{"| MongoDB to JetStream | Postrider |\n|---|---|\n| Commit to consumer, p99 in ms | 777 |\n\n", "| WAL bytes for each event | 100 | 200 | 300 |", "\n## Drain\n"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
	if chart := read(chartFile); !strings.Contains(chart, ">777<") || !strings.Contains(chart, ">MySQL<") {
		t.Errorf("chart:\n%s", chart)
	}
	if text := read(readme); !strings.HasPrefix(text, "Before") || !strings.HasSuffix(text, "After\n") || strings.Contains(text, "old") || !strings.Contains(text, "| Drain, events/s | 100,000 |") {
		t.Errorf("README:\n%s", text)
	}
}

func TestPublish_LeavesRowsWithoutAPeerToTheDetailedTables(t *testing.T) {
	folder, read := repository(t)
	testutil.Must(t, Publish(folder, complete()))
	for _, label := range []string{"estimated wait", "Without triggers: ", "Relays that own lanes"} {
		if strings.Contains(read(manualPage), label) || !strings.Contains(complete().Markdown(), label) {
			t.Errorf("%q should be only in the detailed tables", label)
		}
	}
}

func TestPublish_ChangesNothingAfterAnError(t *testing.T) {
	failed := complete()
	failed[MySQL].Unfinished = []string{"debezium-mysql/2"}
	for want, c := range map[string]struct {
		results Results
		page    string
	}{
		"debezium-mysql/2": {results: failed},
		"empty":            {results: Results{}},
		"lacks the marker": {results: complete(), page: "<!-- make compare-publish: comparison -->"},
	} {
		folder, read := repository(t)
		if c.page != "" {
			testutil.Must(t, write(folder, map[string]string{manualPage: c.page}))
		}
		before := read(manualPage)
		if err := Publish(folder, c.results); err == nil || !strings.Contains(err.Error(), want) || read(manualPage) != before || read(readme) != readmeText {
			t.Errorf("error %v, want one with %q and no change", err, want)
		}
	}
}

func TestRead_RefusesOtherFiles(t *testing.T) {
	folder := t.TempDir()
	for _, text := range []string{"| a table |", `{"oracle": {}}`, `{"mysql": null}`} {
		testutil.Must(t, write(folder, map[string]string{"results.json": text}))
		if _, err := Read(filepath.Join(folder, "results.json")); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
