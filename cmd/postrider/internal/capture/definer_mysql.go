package capture

// The server checks a definer's privileges only when the trigger fires, and the catalog omits
// those of roles. So they are read from SHOW GRANTS. A user may ask that about itself, on MariaDB
// also about its current role, and about others only with SELECT on the database mysql.
//
// On MariaDB, a user as a definer has nothing of its roles, but a role has all of its own roles.
// On MySQL, a role has nothing of its roles. A user has its default roles, but not their grants
// on a pattern of databases, such as shop\_eu, while the writer uses that database.

import (
	"context"
	"database/sql"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// mysqlQuoteAccount quotes a name of the catalog: USER@HOST, or ROLE@ on MariaDB.
func mysqlQuoteAccount(name string) string {
	user, host, _ := strings.CutLast(name, "@")
	if host == "" {
		return mysql.Quote(user)
	}
	return mysql.Quote(user) + "@" + mysql.Quote(host)
}

func mysqlAccount(ctx context.Context, db *sql.DB, outbox TableName, name string) (account, error) {
	a := account{name: name, role: strings.HasSuffix(name, "@")}
	grants, err := mysqlDefinerGrants(ctx, db, &a)
	if sqlcode.Of(err) == sqlcode.NoObject {
		a.fault = func(TableName) string { return "does not exist" }
	}
	if err == nil && len(grants) > 0 && !a.role && !strings.HasSuffix(name, "@%") {
		grants, err = withWiderHosts(ctx, db, outbox, name, grants)
	}
	if len(grants) > 0 {
		a.fault = func(table TableName) string {
			switch {
			case !grants.allow("TRIGGER", table):
				return "lacks TRIGGER on the table"
			case !grants.allow("SELECT", table):
				return "lacks SELECT on the table"
			case !grants.allow("INSERT", outbox):
				return "lacks INSERT on the outbox"
			}
			return ""
		}
	}
	return a, unlessRefused(err)
}

// withWiderHosts adds the grants on databases and tables that an account such as u@127.0.0.1 has
// through u@%, which SHOW GRANTS omits. It returns nothing if there are such grants, but they are hidden.
func withWiderHosts(ctx context.Context, db *sql.DB, outbox TableName, name string, grants mysqlGrants) (mysqlGrants, error) {
	const query = `SELECT CONCAT(user, '@', host) FROM mysql.user WHERE user = ? AND host <> ? AND ? LIKE host`
	at := strings.LastIndexByte(name, '@')
	user, host := name[:max(at, 0)], name[at+1:]
	others, err := sqldialect.Collect(ctx, db, query, []any{user, host, host}, sqldialect.Value[string])
	if sqlcode.Of(err) == sqlcode.Denied { // so the account is the session's own
		const mayInsert = `
SELECT COALESCE(CURRENT_ROLE(), 'NONE') = 'NONE' AND EXISTS (
    SELECT 1 FROM information_schema.columns WHERE table_schema = ? AND table_name = ? AND privileges LIKE '%insert%')`
		var inserts bool
		err = db.QueryRowContext(ctx, mayInsert, outbox.Schema, outbox.Name).Scan(&inserts)
		if inserts && !grants.allow("INSERT", outbox) {
			return nil, nil
		}
	}
	for _, other := range others {
		more, err := showGrants(ctx, db, " FOR "+mysqlQuoteAccount(other))
		if err != nil {
			return nil, err
		}
		global := func(g mysqlGrant) bool { return g.literally.MatchString("\x00") }
		grants = append(grants, slices.DeleteFunc(more, global)...)
	}
	return grants, err
}

// unlessRefused drops the error of a server that does not tell this user, or that has no grant tables.
func unlessRefused(err error) error {
	if kind := sqlcode.Of(err); kind == sqlcode.ReadOnly || kind != sqlcode.None && !kind.Unavailable() {
		return nil
	}
	return err
}

// mysqlDefinerGrants returns what an account may do as a definer, or nothing if that is not known.
// On MySQL, it also finds out whether the account is a role.
func mysqlDefinerGrants(ctx context.Context, db *sql.DB, a *account) (mysqlGrants, error) {
	var user string
	var mariaDB bool
	if err := db.QueryRowContext(ctx, `SELECT CURRENT_USER(), VERSION() LIKE '%MariaDB%'`).Scan(&user, &mariaDB); err != nil {
		return nil, err
	}
	grants, err := showGrants(ctx, db, " FOR "+mysqlQuoteAccount(a.name))
	if err != nil {
		return nil, err
	}
	if mariaDB {
		public, err := showGrants(ctx, db, " FOR PUBLIC") // since MariaDB 10.11
		return append(grants, public...), unlessRefused(err)
	}
	if a.name == user {
		all, err := showGrants(ctx, db, "")
		for i := range all {
			all[i].on = all[i].literally
		}
		return append(grants, all...), err
	}
	const query = `
SELECT account_locked = 'Y' AND password_expired = 'Y' AND COALESCE(authentication_string, '') = '',
       @@mandatory_roles <> '' OR EXISTS (SELECT 1 FROM mysql.role_edges WHERE to_user = u.user AND to_host = u.host)
FROM mysql.user u WHERE CONCAT(user, '@', host) = ?`
	var hasRoles bool
	if err := db.QueryRowContext(ctx, query, a.name).Scan(&a.role, &hasRoles); err != nil || hasRoles && !a.role {
		return nil, err
	}
	return grants, nil
}

func mysqlInstaller(ctx context.Context, db *sql.DB, outbox TableName) (user installer, _ error) {
	var version string
	var needsSuper bool
	const self = `SELECT CURRENT_USER(), VERSION(), @@log_bin AND NOT @@log_bin_trust_function_creators`
	if err := db.QueryRowContext(ctx, self).Scan(&user.name, &version, &needsSuper); err != nil {
		return user, err
	}
	server := mysqlserver.ParseVersion(version)
	grants, err := showGrants(ctx, db, "")
	global := func(privilege string) bool { return grants.allow(privilege, TableName{}) }
	var roles []string
	switch {
	case err != nil:
	case server.MariaDB:
		roles, err = sqldialect.Collect(ctx, db, `SELECT CONCAT(CURRENT_ROLE(), '@') FROM DUAL WHERE CURRENT_ROLE() IS NOT NULL`, nil, sqldialect.Value[string])
	case global("SUPER") || global("SET_USER_ID") || global("SET_ANY_DEFINER"):
		roles, err = sqldialect.Collect(ctx, db, `SELECT CONCAT(role_name, '@', role_host) FROM information_schema.enabled_roles ORDER BY 1`, nil, sqldialect.Value[string])
	}
	user.roles = func(TableName) []string { return roles }
	user.mayReplace = func(t TableName) bool { return grants.allow("LOCK TABLES", t) && (!needsSuper || global("SUPER")) }
	user.getRole = func(t TableName) string {
		return "let an administrator run: " + strings.Join(mysqlRoleStatements(user.name, t, outbox, server), "; ") + ";"
	}
	return user, unlessRefused(err)
}

// mysqlRoleStatements gives a user a role that can run a table's trigger. The grant is for the whole
// database, so that it also holds for a table that is renamed.
func mysqlRoleStatements(user string, table, outbox TableName, server mysqlserver.Version) []string {
	const role = "postrider_capture"
	user = mysqlQuoteAccount(user)
	statements := []string{
		"CREATE ROLE IF NOT EXISTS " + role,
		"GRANT SELECT, TRIGGER ON " + mysql.Quote(table.Schema) + ".* TO " + role,
		// A first import has not created the outbox yet, and only a grant with CREATE may name a missing table.
		"GRANT CREATE, INSERT ON " + outbox.quoted(mysql) + " TO " + role,
		"REVOKE CREATE ON " + outbox.quoted(mysql) + " FROM " + role,
		"GRANT " + role + " TO " + user,
	}
	if server.MariaDB {
		return append(statements, "SET DEFAULT ROLE "+role+" FOR "+user)
	}
	setDefiner := "SET_ANY_DEFINER"
	if !server.SaysBinaryLog() { // both came with 8.2
		setDefiner = "SET_USER_ID"
	}
	return append(statements, "SET DEFAULT ROLE ALL TO "+user, "GRANT SELECT ON mysql.* TO "+user, "GRANT "+setDefiner+" ON *.* TO "+user)
}

// mysqlGrants has the privileges that SHOW GRANTS lists.
type mysqlGrants []mysqlGrant

type mysqlGrant struct {
	privileges []string
	// on matches a table's schema and name, with a NUL between them. literally does so without wildcards.
	on, literally *regexp.Regexp
}

// The quotes of a name depend on the session's settings.
const mysqlGrantName = "(`(?:[^`]|``)+`" + `|"(?:[^"]|"")+"|[^ .]+)`

var (
	mysqlGrantLine    = regexp.MustCompile(`(?s)^GRANT (.+?) ON ` + mysqlGrantName + `\.` + mysqlGrantName + ` TO `)
	mysqlGrantColumns = regexp.MustCompile(` \([^)]*\)`)
	// mysqlWildcards translates the name of a whole database after regexp.QuoteMeta.
	mysqlWildcards = strings.NewReplacer(`\\_`, "_", `\\%`, "%", "_", ".", "%", ".*")
)

// showGrants takes a privilege on some columns for one on their table.
func showGrants(ctx context.Context, db *sql.DB, of string) (grants mysqlGrants, _ error) {
	lines, err := sqldialect.Collect(ctx, db, "SHOW GRANTS"+of, nil, sqldialect.Value[string])
	if err != nil {
		return nil, err
	}
	for _, line := range lines {
		m := mysqlGrantLine.FindStringSubmatch(line)
		if m == nil { // it grants a role, or a privilege on a routine
			continue
		}
		schema, table := mysqlGrantPattern(m[2]), mysqlGrantPattern(m[3])
		matcher := func() *regexp.Regexp { return regexp.MustCompile("(?is)^" + schema + "\x00" + table + "$") }
		literally := matcher()
		if m[3] == "*" {
			schema = mysqlWildcards.Replace(schema)
		}
		list := strings.ReplaceAll(mysqlGrantColumns.ReplaceAllString(m[1], ""), ", ", ",")
		grants = append(grants, mysqlGrant{strings.Split(list, ","), matcher(), literally})
	}
	return grants, nil
}

func mysqlGrantPattern(name string) string {
	if name == "*" {
		return ".*"
	}
	if quote := name[:1]; len(name) > 2 && (quote == "`" || quote == `"`) {
		name = strings.ReplaceAll(name[1:len(name)-1], quote+quote, quote)
	}
	return regexp.QuoteMeta(strings.ToValidUTF8(name, "?"))
}

// allow reports whether a privilege holds for a table. The zero table stands for the whole server.
func (g mysqlGrants) allow(privilege string, table TableName) bool {
	return slices.ContainsFunc(g, func(one mysqlGrant) bool {
		return (slices.Contains(one.privileges, privilege) || one.privileges[0] == "ALL PRIVILEGES") && one.on.MatchString(table.Schema+"\x00"+table.Name)
	})
}
