package mongoconn

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/mongo/mongobase"
	"github.com/postrider/postrider/outbox"
)

// Roles name the roles that get privileges. An empty name gets none.
type Roles struct{ Writer, Relay, Monitor string }

type privilege struct {
	Resource resource `json:"resource"`
	Actions  []string `json:"actions"`
}

// resource is a collection, or the whole database if Collection is empty.
type resource struct {
	DB         string `json:"db"`
	Collection string `json:"collection"`
}

// Grants returns mongosh statements that create the roles in the outbox's database, and give each
// the privileges that it needs and no others. They can be run again.
func Grants(url string, names outbox.Names, roles Roles) ([]string, error) {
	database, err := mongobase.ParseURL(url)
	if err != nil {
		return nil, err
	}
	database, names = cmp.Or(names.Schema, database), names.WithDefaults("")
	on := func(collection, actions string) privilege {
		return privilege{resource{database, collection}, strings.Fields(actions)}
	}
	own := func(tail, actions string) privilege { return on(names.Prefix+"_"+tail, actions) }
	const change = "find insert update remove"
	var statements []string
	grant := func(role string, privileges ...privilege) {
		if role == "" {
			return
		}
		db, lines := "db.getSiblingDB("+literal(database)+")", make([]string, len(privileges))
		for i, p := range privileges {
			lines[i] = "  " + literal(p)
		}
		statements = append(statements,
			fmt.Sprintf(`if (!%s.getRole(%s)) %[1]s.createRole({"role": %[2]s, "privileges": [], "roles": []})`, db, literal(role)),
			fmt.Sprintf("%s.grantPrivilegesToRole(%s, [\n%s\n])", db, literal(role), strings.Join(lines, ",\n")))
	}
	grant(roles.Writer, on(names.Table, "insert"))
	grant(roles.Relay,
		on("", "listCollections"),
		on(names.Table, change+" changeStream listIndexes collStats"),
		own("delivered", change+" listIndexes collStats"),
		own("dead", change+" listIndexes collStats"),
		own("relay", change+" listIndexes"),
		own("control", change),
		own("session", change),
		own("version", "find"),
		own("health", "find"),
		on(names.Inbox, "listIndexes"), // for "migrate status"
		// For operators' commands, which can add to the audit but not change it.
		own("operation", "find insert update"),
		own("operation_item", change+" listIndexes"),
		own("counter", "find insert update"),
		own("audit", "find insert"))
	grant(roles.Monitor, own("health", "find"), on(names.Table, "listIndexes"), own("dead", "listIndexes")) // "status" looks for TTL indexes
	return statements, nil
}

// literal writes a value as JavaScript.
func literal(v any) string {
	text, _ := json.Marshal(v) // it has only strings
	return string(text)
}
