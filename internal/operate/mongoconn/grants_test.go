package mongoconn

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/outbox"
)

// Grants only parses its URL.
func TestGrants_ForAtlas(t *testing.T) {
	const url = "mongodb://a.example.mongodb.net:27017/?ssl=true"
	commands, err := Grants(url, outbox.Names{Schema: "shop"}, Roles{Writer: "app", Relay: "app", Monitor: "grafana"})
	if err != nil || len(commands) != 2 {
		t.Fatalf("%q, %v", commands, err)
	}
	for _, want := range []string{
		"atlas customDbRoles create app ", "--privilege INSERT@shop.outbox ", "LIST_COLLECTIONS@shop ", "CHANGE_STREAM@shop.outbox ", "COLL_STATS@shop.outbox_dead ",
	} {
		if strings.Count(strings.ReplaceAll(commands[0], "'", ""), want) != 1 {
			t.Errorf("%q is not once in\n%s", want, commands[0])
		}
	}
	for role, table := range map[string]string{"my app": "outbox", "app": "a,b"} {
		if _, err := Grants(url, outbox.Names{Schema: "shop", Table: table}, Roles{Writer: role}); err == nil {
			t.Errorf("role %q on %q is accepted", role, table)
		}
	}
}
