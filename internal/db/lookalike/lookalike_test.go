package lookalike

import (
	"strings"
	"testing"
)

func TestCheck(t *testing.T) {
	for greeting, product := range map[string]string{
		"CockroachDB CCL v24.3.1 (x86_64-pc-linux-gnu)":         "CockroachDB",
		"PostgreSQL 15.2-YB-2.25.0.0-b0 on x86_64-pc-linux-gnu": "YugabyteDB",
		"8.0.11-TiDB-v8.5.0": "TiDB",
		"8.0.40-Vitess":      "Vitess",
		"shop.abc.eu-west-1.docdb.amazonaws.com:27017":                   "DocumentDB",
		"shop-westeurope.mongo.cosmos.azure.com:10255":                   "Cosmos DB",
		"PostgreSQL 16.4 (Debian 16.4-1.pgdg120+1) on aarch64-linux-gnu": "",
		"10.11.6-MariaDB-log":                                            "",
		"docdb.internal:27017 cosmos-0.abc.mongodb.net:27017":            "",
	} {
		if err := Check(greeting, false); (err == nil) != (product == "") || err != nil && !strings.Contains(err.Error(), product) {
			t.Errorf("%s: got %v, want %q", greeting, err, product)
		}
		if err := Check(greeting, true); err != nil {
			t.Errorf("%s is refused although it is accepted: %v", greeting, err)
		}
	}
}
