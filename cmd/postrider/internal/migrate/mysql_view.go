package migrate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/outbox"
)

// The health view runs as its definer, because a monitoring user has no privilege on the tables. It
// fails once that account is dropped, and on MariaDB if the account has its privileges from a role.
// So each run gives the view to its user's active role if the server allows that, and otherwise to
// its user. A view that works as a role or as its invoker stays as it is.

// viewDefiner stands for that step in lists of migrations.
const viewDefiner = "definer of the health view"

// healthView describes the view and the session. Accounts have the form USER@HOST, or ROLE@ on MariaDB.
type healthView struct {
	definer, user string
	// role is the session's active role: a name on MariaDB, and a quoted account on MySQL.
	role string
	// fault is the error of reading the view.
	fault error
}

func (v healthView) runsAsRole() bool {
	return strings.HasSuffix(v.definer, "@") || v.definer == strings.ReplaceAll(v.role, "`", "")
}

func readHealthView(ctx context.Context, m *Migrator) (v healthView, _ error) {
	const query = `SELECT DEFINER, CURRENT_USER(), COALESCE(NULLIF(CURRENT_ROLE(), 'NONE'), '') FROM information_schema.VIEWS
WHERE TABLE_SCHEMA = {{text:schema}} AND TABLE_NAME = {{text:health}} AND SECURITY_TYPE = 'DEFINER'`
	_, v.fault = m.db.ExecContext(ctx, m.names.Expand(m.dialect, "SELECT branch FROM {{health}} WHERE FALSE"))
	err := m.db.QueryRowContext(ctx, m.names.Expand(m.dialect, query)).Scan(&v.definer, &v.user, &v.role)
	return v, err
}

// takeOverView reports whether it has changed the view.
func takeOverView(ctx context.Context, m *Migrator) (changed bool, _ error) {
	before, err := readHealthView(ctx, m)
	switch {
	case errors.Is(err, sql.ErrNoRows), m.sql.IsDenied(before.fault), m.schemaVersion(ctx) != outbox.SchemaVersion:
		return false, nil
	case err != nil, before.fault == nil && before.runsAsRole():
		return false, err
	}
	now := before
	switch {
	case strings.HasPrefix(before.role, "`"):
		now, err = defineView(ctx, m, before.role)
	case before.role != "":
		now, err = defineView(ctx, m, "CURRENT_ROLE")
	}
	if err == nil && (now.fault != nil || !now.runsAsRole() && now.definer != now.user) {
		now, err = defineView(ctx, m, "CURRENT_USER")
	}
	return err == nil && now.fault == nil && (before.fault != nil || now.definer != before.definer), err
}

var createView = regexp.MustCompile(`(?ms)^CREATE OR REPLACE (VIEW .*?);$`)

// defineView replaces the view if the user may, which keeps the grants on it.
func defineView(ctx context.Context, m *Migrator, definer string) (healthView, error) {
	var script strings.Builder
	if err := outbox.Print(&script, outbox.FormatSQL, m.dialect, m.names, outbox.MigrationOptions{}); err != nil {
		return healthView{}, err
	}
	versions := createView.FindAllStringSubmatch(script.String(), -1)
	_, err := m.db.ExecContext(ctx, "CREATE OR REPLACE DEFINER = "+definer+" "+versions[len(versions)-1][1])
	// Several active roles are no valid definer.
	if err != nil && !sqlcode.Of(err).In(sqlcode.Denied, sqlcode.GlobalDenied, sqlcode.Syntax) {
		return healthView{}, fmt.Errorf("view %s: %w", m.bare("health"), err)
	}
	return readHealthView(ctx, m)
}
