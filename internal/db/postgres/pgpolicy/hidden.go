package pgpolicy

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// ErrHidden is wrapped by the refusals of [CheckVisible].
var ErrHidden = errors.New("row-level security hides rows")

// queryHidden finds a restricted table among the relations $1. A view stands for the tables that it
// reads, under the policies of its owner. A relation that the user may not read is left to its own error.
var queryHidden = `
SELECT c.oid::regclass::text, quote_ident(reader.rolname)
FROM unnest(string_to_array($1::text, chr(31))) given JOIN pg_class named ON named.oid = to_regclass(given)
JOIN pg_class c ON c.oid = ANY (named.oid || ARRAY(
	SELECT d.refobjid FROM pg_rewrite w JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = w.oid
	WHERE w.ev_class = named.oid AND w.ev_type = '1' AND d.refclassid = 'pg_class'::regclass))
JOIN pg_roles reader ON reader.rolname = CASE WHEN named.relkind = 'v' AND (
	SELECT option_value::bool FROM pg_options_to_table(named.reloptions) WHERE option_name = 'security_invoker') IS NOT TRUE
	THEN pg_get_userbyid(named.relowner) ELSE current_user END
WHERE c.relrowsecurity AND has_any_column_privilege(named.oid, 'SELECT') AND ` + strings.NewReplacer(
	"row_security_active(c.oid)",
	"(NOT (reader.rolsuper OR reader.rolbypassrls) AND (c.relforcerowsecurity OR NOT pg_has_role(reader.oid, c.relowner, 'USAGE')))",
	"pg_has_role(r,", "pg_has_role(reader.oid, r,",
).Replace(Restricted) + ` LIKE '%SELECT%' LIMIT 1`

// CheckVisible returns an error if a query of these tables or views could miss rows. The names are quoted.
func CheckVisible(ctx context.Context, db *sql.DB, relations ...string) error {
	var table, role string
	err := db.QueryRowContext(ctx, queryHidden, strings.Join(relations, "\x1f")).Scan(&table, &role)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	} else if err != nil {
		return err
	}
	return errclass.Hint(fmt.Errorf("table %s: %w from role %s", table, ErrHidden, role),
		fmt.Sprintf("CREATE POLICY postrider ON %s TO %s USING (true), with no restrictive policy for that role; or ALTER ROLE %[2]s BYPASSRLS", table, role))
}
