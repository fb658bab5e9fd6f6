package doctor

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// publicRoles are the roles as which the HTTP APIs of hosted databases run their callers'
// queries: Supabase, Neon and PostgREST.
var publicRoles = []string{"anon", "anonymous", "authenticated", "web_anon"}

// ownRelations are the tables, views and sequences of the migrations, as tokens of outbox.Names.
var ownRelations = []string{
	"outbox", "delivered", "dead", "relay", "lane", "control", "version", "health", "bell", "hold",
	"delivered_0", "delivered_1", "delivered_2", "delivered_3", "delivered_4", "delivered_5", "delivered_6", "delivered_7",
	"outbox_operation", "outbox_operation_item", "outbox_audit", "outbox_progress", "outbox_tracked", "outbox_note", "outbox_schema",
	"inbox", "inbox_version", "inbox_crash", "inbox_dead",
}

// queryExposure lists the privileges on the relations $1, or on their columns, that belong to
// PUBLIC, to one of the roles $2, or to a role that the owner's default privileges name. It leaves out the examining
// role and the groups that it belongs to.
const queryExposure = `
SELECT coalesce(quote_ident(r.rolname), 'PUBLIC'), g.grantee = 0 OR r.rolname IN (SELECT json_array_elements_text($2::json)),
	format('%I.%I', n.nspname, c.relname), c.relname::text, c.relrowsecurity, string_agg(DISTINCT g.privilege_type, ',')
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	CROSS JOIN LATERAL (SELECT * FROM aclexplode(c.relacl)
		UNION SELECT x.* FROM pg_attribute a, aclexplode(a.attacl) x WHERE a.attrelid = c.oid AND NOT a.attisdropped) g
	LEFT JOIN pg_roles r ON r.oid = g.grantee
WHERE n.nspname = $3 AND c.relname IN (SELECT json_array_elements_text($1::json)::name) AND g.grantee <> c.relowner
	AND (g.grantee = 0 OR r.rolname IN (SELECT json_array_elements_text($2::json))
		OR (current_setting('is_superuser')::bool OR pg_has_role(c.relowner, 'USAGE') OR NOT pg_has_role(g.grantee, 'USAGE'))
		AND EXISTS (SELECT FROM pg_default_acl d, aclexplode(d.defaclacl) e
			WHERE d.defaclrole = c.relowner AND d.defaclnamespace IN (0, n.oid) AND d.defaclobjtype = 'r' AND e.grantee = g.grantee))
GROUP BY 1, 2, 3, 4, 5 ORDER BY 1, 3`

// Exposure finds the roles of a PostgreSQL database that can use Postrider's tables although
// nobody granted that on purpose. Each hint ends in the REVOKE statement.
func Exposure(ctx context.Context, db *sql.DB, names outbox.Names) ([]Finding, error) {
	e := &exam{Database: Database{DB: db, Dialect: outbox.Postgres, Names: names.WithDefaults(outbox.Postgres)}, check: "exposure"}
	err := e.postgresExposure(ctx)
	return e.Findings, err
}

// exposed is a role with the relations on which it has too many privileges.
type exposed struct {
	role      string
	public    bool
	relations []string
}

func (e *exam) postgresExposure(ctx context.Context) error {
	tokens := map[string]string{} // by the name in the catalog
	var names []string
	for _, token := range ownRelations {
		name := sqldialect.BareName(e.Names, token)
		tokens[name], names = token, append(names, name)
	}
	var found []exposed
	var role, relation, name, privileges string
	var public, secured bool
	err := e.each(ctx, queryExposure, []any{jsonList(names), jsonList(publicRoles), e.Names.Schema},
		[]any{&role, &public, &relation, &name, &secured, &privileges}, func() {
			if intended(tokens[name], privileges, public, secured) {
				return
			}
			if len(found) == 0 || found[len(found)-1].role != role {
				found = append(found, exposed{role: role, public: public})
			}
			last := &found[len(found)-1]
			last.relations = append(last.relations, relation)
		})
	for _, x := range found {
		revoke := fmt.Sprintf("REVOKE ALL ON %s FROM %s", strings.Join(x.relations, ", "), x.role)
		if x.public {
			e.find(Action, "as the tables' owner: "+revoke,
				"role %s has privileges on Postrider's tables: any client of the database may be able to read payloads or forge events", x.role)
			continue
		}
		e.find(Note, `if the role is a writer, a relay or a monitor, grant again afterwards what "postrider grants" prints; as the tables' owner: `+revoke,
			"role %s has privileges on Postrider's tables, and default privileges give it every new table", x.role)
	}
	return err
}

// intended recognizes the privileges of a writer, a monitor and a consumer. A public role may
// only write events, and only where row-level security decides which.
func intended(token, privileges string, public, secured bool) bool {
	if token == "outbox" && privileges == "INSERT" {
		return !public || secured
	}
	return !public && (token == "health" && privileges == "SELECT" || slices.Contains([]string{"inbox", "inbox_version", "inbox_crash", "inbox_dead"}, token))
}

// jsonList passes texts as one parameter, which every driver can do.
func jsonList(texts []string) string {
	list, _ := json.Marshal(texts) // texts always have a JSON form
	return string(list)
}
