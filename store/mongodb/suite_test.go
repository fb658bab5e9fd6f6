package mongodb

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// The stores' URL asks for everything that would weaken the guarantees.
func TestSuite(t *testing.T) {
	testenv.MongoDB(t)
	databases := &pool{owner: t}
	storetest.Run(t, func(t *testing.T) storetest.Harness {
		s := databases.take(t)
		s.change = func(c *Config) {
			c.URL = withOptions(c.URL, "readPreference=secondary&readConcernLevel=available&w=0&maxPoolSize=1&timeoutMS=1")
		}
		return s.harness()
	})
}

func withOptions(url, options string) string {
	if strings.Contains(url, "?") {
		return url + "&" + options
	}
	return url + "?" + options
}

func BenchmarkStore(b *testing.B) {
	for name, retention := range map[string]time.Duration{"retention=none": NoRetention, "retention=24h": 0} {
		b.Run(name, func(b *testing.B) {
			var s *setup
			storetest.Bench(b, func(b *testing.B) storetest.Harness {
				s = newSetup(b)
				s.change = func(c *Config) { c.Retention = retention }
				return s.harness()
			}, storetest.BenchConfig{Rows: 40000, Fill: func(b *testing.B, rows, keys, payload int) { s.fill(b, rows, keys, payload) }})
		})
	}
}

func (s *setup) fill(t testing.TB, rows, keys, payload int) {
	t.Helper()
	for from := 0; from < rows; from += 5000 {
		docs := make([]any, min(5000, rows-from))
		for i := range docs {
			docs[i] = document(&storeapi.Row{Key: storeapi.Key{Topic: "bench", Key: fmt.Sprintf("key-%d", (from+i)%keys)}, Payload: make([]byte, payload)})
		}
		_, err := s.Outbox.InsertMany(t.Context(), docs)
		testutil.Must(t, err)
	}
}
