package sqldoctor

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/outbox"
)

// publicRoles are the roles as which the HTTP APIs of hosted databases run their callers'
// queries: Supabase, Neon and PostgREST. The doctor fails if one of them or PUBLIC has access to
// Postrider's tables, and only notes any other role.
var publicRoles = []string{"anon", "anonymous", "authenticated", "web_anon"}

// ownRelations are the tables, views and sequences of the migrations, as tokens of outbox.Names.
var ownRelations = []string{
	"outbox", "delivered", "dead", "relay", "lane", "control", "version", "health", "bell", "hold",
	"delivered_0", "delivered_1", "delivered_2", "delivered_3", "delivered_4", "delivered_5", "delivered_6", "delivered_7",
	"outbox_operation", "outbox_operation_item", "outbox_audit", "outbox_progress", "outbox_tracked", "outbox_release", "outbox_history_gap", "outbox_note", "outbox_schema",
	"outbox_condition", "outbox_origin", "outbox_place", "outbox_rebuild", "outbox_rebuild_item", "outbox_erasure",
	"outbox_rebuild_inbox", "outbox_rebuild_last", "outbox_given_up", "outbox_consumer", "inbox_erasure",
	"inbox", "inbox_version", "inbox_crash", "inbox_dead",
}

// withOwn selects the relations $1 of the schema $3 and their identity sequences, whose names
// PostgreSQL chooses.
const withOwn = `
WITH named AS (SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	WHERE n.nspname = $3 AND c.relname IN (SELECT json_array_elements_text($1::json)::name)),
own AS (SELECT oid FROM named UNION SELECT s.seqrelid FROM pg_depend d JOIN pg_sequence s ON s.seqrelid = d.objid
	WHERE d.classid = 'pg_class'::regclass AND d.refclassid = 'pg_class'::regclass AND d.deptype = 'i' AND d.refobjid IN (SELECT oid FROM named))`

// queryExposure lists the privileges on the relations $1, or on their columns, that belong to
// PUBLIC, to one of the roles $2, or to a role that the owner's default privileges name. It leaves out the examining
// role and the groups that it belongs to. The identity sequences of the relations count as well.
const queryExposure = withOwn + `
SELECT coalesce(quote_ident(r.rolname), 'PUBLIC'), g.grantee = 0 OR r.rolname IN (SELECT json_array_elements_text($2::json)),
	format('%I.%I', n.nspname, c.relname), c.relname::text, c.relrowsecurity, string_agg(DISTINCT g.privilege_type, ',')
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	CROSS JOIN LATERAL (SELECT * FROM aclexplode(c.relacl)
		UNION SELECT x.* FROM pg_attribute a, aclexplode(a.attacl) x WHERE a.attrelid = c.oid AND NOT a.attisdropped) g
	LEFT JOIN pg_roles r ON r.oid = g.grantee
WHERE c.oid IN (SELECT oid FROM own) AND g.grantee <> c.relowner
	AND (g.grantee = 0 OR r.rolname IN (SELECT json_array_elements_text($2::json))
		OR (current_setting('is_superuser')::bool OR pg_has_role(c.relowner, 'USAGE') OR NOT pg_has_role(g.grantee, 'USAGE'))
		AND EXISTS (SELECT FROM pg_default_acl d, aclexplode(d.defaclacl) e
			WHERE d.defaclrole = c.relowner AND d.defaclnamespace IN (0, n.oid) AND d.defaclobjtype = 'r' AND e.grantee = g.grantee))
GROUP BY 1, 2, 3, 4, 5 ORDER BY 1, 3`

// queryGroups lists the groups that the roles $2 are direct members of, with the privileges that
// each group leads to, at any depth. Owners, superusers and the predefined roles need no entry in
// an access list. A membership without INHERIT counts, because it allows SET ROLE. A group that is
// itself one of the roles $2 is left out, because it gets a finding of its own.
const queryGroups = withOwn + `
SELECT quote_ident(r.rolname), quote_ident(via.rolname), c.relname::text, c.relrowsecurity, string_agg(DISTINCT g.privilege_type, ',')
FROM pg_auth_members m JOIN pg_roles r ON r.oid = m.member JOIN pg_roles via ON via.oid = m.roleid
	JOIN pg_roles holder ON pg_has_role(via.oid, holder.oid, 'MEMBER')
	JOIN pg_class c ON c.oid IN (SELECT oid FROM own)
	CROSS JOIN LATERAL (SELECT privilege_type FROM aclexplode(c.relacl) WHERE grantee = holder.oid
		UNION SELECT x.privilege_type FROM pg_attribute a, aclexplode(a.attacl) x
			WHERE a.attrelid = c.oid AND NOT a.attisdropped AND x.grantee = holder.oid
		UNION SELECT 'ALL' WHERE holder.oid = c.relowner OR holder.rolsuper OR holder.rolname IN ('pg_read_all_data', 'pg_write_all_data')) g
WHERE r.rolname IN (SELECT json_array_elements_text($2::json)) AND via.rolname NOT IN (SELECT json_array_elements_text($2::json))
GROUP BY 1, 2, 3, 4 ORDER BY 1, 2`

// Exposure finds the roles of a PostgreSQL database that can use Postrider's tables although
// nobody granted that on purpose. Each hint ends in the REVOKE statement.
func Exposure(ctx context.Context, db *sql.DB, names outbox.Names) ([]doctor.Finding, error) {
	e := &exam{Server: Server{DB: db, Dialect: outbox.Postgres, Names: names.WithDefaults(outbox.Postgres)}, check: "exposure"}
	err := e.postgresExposure(ctx)
	return e.findings, err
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
	args := []any{jsonList(names), jsonList(publicRoles), e.Names.Schema}
	err := e.each(ctx, queryExposure, args,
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
			e.find(doctor.Action, "as the tables' owner: "+revoke,
				"role %s has privileges on Postrider's tables: any client of the database may be able to read payloads or forge events", x.role)
			continue
		}
		e.find(doctor.Note, `if the role is a writer, a relay or a monitor, grant again afterwards what "postrider grants" prints; as the tables' owner: `+revoke,
			"role %s has privileges on Postrider's tables, and default privileges give it every new table", x.role)
	}
	if err != nil {
		return err
	}
	var group, reported string
	return e.each(ctx, queryGroups, args, []any{&role, &group, &name, &secured, &privileges}, func() {
		revoke := fmt.Sprintf("REVOKE %s FROM %s", group, role)
		if revoke == reported || intended(tokens[name], privileges, true, secured) {
			return
		}
		reported = revoke
		e.find(doctor.Action, "as the role that granted the membership: "+revoke,
			"role %s can use Postrider's tables as a member of %s: any client of the database may be able to read payloads or forge events", role, group)
	})
}

// intended recognizes the privileges of a writer, a monitor and a consumer. A public role may
// only write events, and only where row-level security decides which. An identity sequence has
// no token; any role may use it, but not with UPDATE, which allows setval.
func intended(token, privileges string, public, secured bool) bool {
	if token == "" {
		return !strings.Contains(privileges, "UPDATE")
	}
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
