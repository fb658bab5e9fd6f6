package config

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

func TestMemoryLimit_HasRoomForConnectionsIfEventsChooseURLs(t *testing.T) {
	for _, c := range []struct {
		broker, route string
		wantMiB       int64
	}{
		{"https://localhost", "", 112},
		{"https://localhost", "destination: '{header.endpoint}'", 144},
		{"https://localhost", "branches: [{name: a}, {name: b, destination: 'https://{key}.example'}]", 144},
		{"nats://localhost", "destination: '{header.subject}'", 112},
	} {
		file := filepath.Join(t.TempDir(), "postrider.yaml")
		text := fmt.Appendf(nil, "{databases: [{url: 'sqlite:a.db'}], brokers: [{url: %q}], routes: [{topic: t, %s}]}", c.broker, c.route)
		testutil.Must(t, os.WriteFile(file, text, 0o600))
		cfg, err := Load(Sources{File: file}, Known{Databases: []string{"sqlite"}, Brokers: []string{"https", "nats"}})
		testutil.Must(t, err)
		if got := cfg.MemoryLimit() >> 20; got != c.wantMiB {
			t.Errorf("%+v: %d MiB", c, got)
		}
	}
}
