package modeltest

import (
	"flag"
	"log"
	"os"
	"testing"
)

// TestMain gives "make test" the same histories each time. Longer runs draw new ones.
func TestMain(m *testing.M) {
	flag.Parse()
	if seed := flag.Lookup("rapid.seed").Value; testing.Short() && seed.String() == "0" {
		if err := seed.Set("1"); err != nil {
			log.Fatal(err)
		}
	}
	os.Exit(m.Run())
}
