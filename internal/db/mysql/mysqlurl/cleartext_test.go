package mysqlurl

import (
	"strings"
	"testing"
)

func TestCleartext_IsAllowedOnlyWhereTLSIsRequired(t *testing.T) {
	const base, on = "mysql://u:p@127.0.0.1/shop?", "&enable-cleartext-plugin=true"
	for query, want := range map[string]bool{
		"ssl-mode=REQUIRED" + on: true, "ssl-mode=VERIFY_CA" + on: true, "ssl-mode=verify_identity" + on: true,
		"ssl-mode=REQUIRED": false, "enable-cleartext-plugin=false": false,
	} {
		if cfg, err := Parse(base + query); err != nil || cfg.AllowCleartextPasswords != want {
			t.Errorf("%s: error %v, want cleartext %t", query, err, want)
		}
	}
	for query, want := range map[string]string{
		on: "needs TLS", "ssl-mode=PREFERRED" + on: "needs TLS", "ssl-mode=DISABLED" + on: "needs TLS",
		"ssl-mode=REQUIRED&socket=mysql.sock" + on:        "needs TLS",
		"ssl-mode=REQUIRED&enable-cleartext-plugin=maybe": "not true or false",
	} {
		if _, err := Parse(base + query); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", query, err, want)
		}
	}
}
