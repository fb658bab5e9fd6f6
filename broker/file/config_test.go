package file_test

import (
	"testing"

	"github.com/postrider/postrider/broker/file"
)

func TestParse_ReadsThePathsOfUnixAndWindows(t *testing.T) {
	for url, want := range map[string]string{
		"file:events.jsonl":        "events.jsonl",
		"file:/var/x":              "/var/x",
		"file:///var/x?sync=false": "/var/x",
		"file:///C:/x":             "C:/x",
		"file:/c:/x":               "c:/x",
		"file://C:/x":              "C:/x",
		`file:///C:\x`:             `C:\x`,
		`file:C:\x`:                `C:\x`,
		"file:///CD:/x":            "/CD:/x",
		"file:///var/C:/x":         "/var/C:/x",
	} {
		if c, err := file.Parse(url, nil, nil); err != nil || c.Path != want {
			t.Errorf("%s: path %q and error %v, want %q", url, c.Path, err, want)
		}
	}
}
