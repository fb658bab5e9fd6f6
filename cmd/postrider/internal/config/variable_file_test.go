package config

import (
	"os"
	"runtime"
	"strings"
	"testing"
)

func TestFilesOfURL_GivesADriverAFileThatItCanReadTwice(t *testing.T) {
	t.Setenv("CA", `-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----`)
	const before = "postgres://app@db/shop?password=env:CA&sslrootcert="
	url, err := filesOfURL(before + "env%3ACA")
	if runtime.GOOS != "linux" {
		if err == nil {
			t.Errorf("got %s", url)
		}
		return
	}
	for range 2 {
		text, readErr := os.ReadFile(strings.TrimPrefix(url, before))
		if err != nil || readErr != nil || strings.Count(string(text), "\n") != 2 {
			t.Errorf("%s has %q: %v, %v", url, text, err, readErr)
		}
	}
	if _, err := filesOfURL(before + "env:POSTRIDER_UNSET"); err == nil {
		t.Error("an unset variable was accepted")
	}
}
