package mysql

import (
	"fmt"
	"testing"

	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/outbox"
)

func BenchmarkStore(b *testing.B) {
	for name, server := range servers {
		for _, v := range []struct {
			name   string
			change func(*Config)
		}{
			{"retention=none", func(c *Config) { c.Retention = NoRetention }},
			{"retention=24h", func(*Config) {}},
		} {
			b.Run(name+"/"+v.name, func(b *testing.B) {
				var s *setup
				storetest.Bench(b, func(b *testing.B) storetest.Harness {
					s = newSetup(b, newDatabase(b, server(b)), outbox.Names{}, v.change)
					return s.harness()
				}, storetest.BenchConfig{Fill: func(b *testing.B, rows, keys, payload int) { fill(b, s, rows, keys, payload) }})
			})
		}
	}
}

// fill writes rows as an application does, thousands at once.
func fill(t testing.TB, s *setup, rows, keys, payload int) {
	t.Helper()
	w, err := outbox.NewWriter(outbox.MySQL, outbox.Config{Names: s.names})
	must(t, err)
	for from := 0; from < rows; from += 5000 {
		events := make([]outbox.Event, min(5000, rows-from))
		for i := range events {
			events[i] = outbox.Event{Topic: "bench", Key: fmt.Sprintf("key-%d", (from+i)%keys), Payload: make([]byte, payload)}
		}
		tx, err := s.DB.BeginTx(t.Context(), nil)
		must(t, err)
		must(t, w.Write(t.Context(), tx, events...))
		must(t, tx.Commit())
	}
	s.Exec(t, "ANALYZE TABLE {{outbox}}")
}
