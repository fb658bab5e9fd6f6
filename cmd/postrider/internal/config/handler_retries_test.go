package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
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

func TestLibraryHandler_KeepsItsPolicyUnlessTheFileSetsAnother(t *testing.T) {
	t.Parallel()
	const day = "a dead letter after about 24 hours (110 attempts); 10 crashes"
	const endless = "retried without limit; 0 crashes"
	for _, c := range []struct {
		file string
		env  []string
		want []string // for each target
	}{
		{"", nil, []string{day}},
		{"admin: {listen: '127.0.0.1:9464'}", nil, []string{day}},
		{"routes: [{max_attempts: 0}]", nil, []string{endless}},
		{"", []string{"POSTRIDER_ROUTES__0__MAX_ATTEMPTS=0"}, []string{endless}},
		{"routes: [{max_attempts: 1}]", nil, []string{"a dead letter after its first attempt; 1 crashes"}},
		{"routes: [{on_failure: block}]", nil, []string{"blocked after about 24 hours (110 attempts); 10 crashes"}},
		{"brokers: [{name: hook, url: 'http://localhost'}]\nroutes: [{topic: a, broker: hook}, {topic: b}]", nil, []string{endless, day}},
		{"brokers: [{name: hook, url: 'http://localhost'}]\nroutes: [{branches: [{name: a}, {name: b, broker: hook}]}]", nil, []string{day, endless}},
		{"routes: [{max_attempts: 0, branches: [{name: a}]}]", nil, []string{endless}},
	} {
		file := filepath.Join(t.TempDir(), "relay.yaml")
		testutil.Must(t, os.WriteFile(file, []byte(c.file), 0o600))
		cfg, err := Load(Sources{File: file, Env: c.env, Broker: HandlerScheme + "://application"}, Known{Brokers: []string{"http", HandlerScheme}})
		testutil.Must(t, err)
		var got []string
		for _, target := range cfg.Targets() {
			got = append(got, fmt.Sprintf("%v; %d crashes", target.Policy(), target.Policy().MaxCrashes))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%q %v: got %q, want %q", c.file, c.env, got, c.want)
		}
	}
}
