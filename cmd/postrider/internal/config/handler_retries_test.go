package config

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
)

func TestConsumer_AttemptsAndWaitsKeepEachOthersDefault(t *testing.T) {
	for _, c := range []struct {
		settings string
		flags    func(*Consumer)
		attempts int
		longest  time.Duration
	}{
		{"", nil, 110, 15 * time.Minute},
		{"on_failure: block", nil, 110, 15 * time.Minute},
		{"max_attempts: 10", nil, 10, 15 * time.Minute},
		{"max_attempts: 0", nil, 0, 15 * time.Minute},
		{"", func(c *Consumer) { c.SetMaxAttempts(0) }, 0, 15 * time.Minute},
		{"retry: {first: 1s}", nil, 110, 15 * time.Minute},
		{"retry: {factor: 3}", nil, 110, 15 * time.Minute},
		{"retry: {factor: 2}", nil, 110, 15 * time.Minute},
		{"retry: {factor: 2}, branches: [{name: b}]", nil, 110, 15 * time.Minute},
		{"branches: [{name: b}]", nil, 110, 15 * time.Minute},
		{"branches: [{name: b, max_attempts: 3}]", nil, 3, 15 * time.Minute},
		{"branches: [{name: b, retry: {longest: 5s}}]", nil, 110, 5 * time.Second},
		{"max_attempts: 0, branches: [{name: b}]", nil, 0, 15 * time.Minute},
	} {
		file := filepath.Join(t.TempDir(), "postrider.yaml")
		testutil.Must(t, os.WriteFile(file, []byte("consumers: [{name: billing, to: {url: 'http://localhost'}, "+c.settings+"}]"), 0o600))
		cfg, err := Load(Sources{File: file, Consumer: "billing", ConsumerFlags: c.flags}, Known{Brokers: []string{"http"}})
		testutil.Must(t, err)
		if got := cfg.Targets()[0]; got.MaxAttempts != c.attempts || time.Duration(got.Retry.Longest) != c.longest {
			t.Errorf("%q: %d attempts with waits up to %v", c.settings, got.MaxAttempts, got.Retry.Longest)
		}
	}
}
