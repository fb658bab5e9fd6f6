// Command publish puts a results.json of "make compare" into the manual. Run it in the root of the
// repository, as "make compare-publish" does.
package main

import (
	"fmt"
	"os"

	"github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: make compare-publish RESULTS=bin/compare/results.json")
		os.Exit(2)
	}
	results, err := report.Read(os.Args[1])
	if err == nil {
		err = report.Publish(".", results)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}
