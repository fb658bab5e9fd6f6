package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLoad_AWebhookWithACertificateNeedsAnHTTPSURL(t *testing.T) {
	t.Parallel()
	const files = ", tls: {ca_file: " + os.DevNull + "}"
	for text, refused := range map[string]bool{
		"brokers: [{url: 'http://a'" + files + "}]":                                       true,
		"consumers: [{name: c, to: {url: 'http://a'" + files + "}}]":                      true,
		"brokers: [{url: 'https://a'" + files + "}]":                                      false,
		"brokers: [{url: 'http://a?event_urls=true'" + files + "}]":                       false,
		"brokers: [{url: 'http://a'" + files + "}]\nroutes: [{destination: 'https://b'}]": false,
	} {
		s := Sources{File: filepath.Join(t.TempDir(), "postrider.yaml")}
		must(t, os.WriteFile(s.File, []byte("databases: [{url: 'postgres://db/shop'}]\n"+text), 0o600))
		_, err := Load(s, Known{Databases: known.Databases, Brokers: []string{"http", "https"}})
		if got := err != nil && strings.Contains(err.Error(), "the URL has no TLS"); got != refused {
			t.Errorf("%s: %v", text, err)
		}
	}
}
