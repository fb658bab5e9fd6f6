package postgres

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/db/postgres/pgpolicy"
)

// policyChecker detects row-level security that hides rows from the relay.
type policyChecker struct {
	db *client

	// doubtPolicies says that row-level security may hide rows, see recheckPolicies.
	doubtPolicies atomic.Bool
}

// restricts reports whether row-level security limits one of the commands that n needs.
// restricted is the value of pgpolicy.Restricted.
func (n need) restricts(restricted string) bool {
	if n.token == "version" { // a row that the conversion cannot delete there does no harm
		n.rights = "SELECT"
	}
	return slices.ContainsFunc(strings.Split(n.rights, ","), func(right string) bool {
		return slices.Contains(strings.Split(restricted, ","), right)
	})
}

func errRestricted(table, role string) error {
	return errclass.Hint(fmt.Errorf("table %s: row-level security hides rows from role %q", table, role),
		fmt.Sprintf("CREATE POLICY postrider ON %s TO %s USING (true), with no restrictive policy for that role; or ALTER ROLE … BYPASSRLS", table, identifier(role)))
}

// queryRestricted lists the tables of the given names to which row-level security applies.
//
// $1 schema, $2 names.
const queryRestricted = `
SELECT c.relname::text, ` + pgpolicy.Restricted + `, current_user::text
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname = $1::text AND c.relname = ANY($2::text[]) AND c.relrowsecurity`

// guardPolicies makes every later transaction fail if a policy hides rows. It must be called
// after Open and before the store is shared.
//
// Without row-level security the server does that itself, under row_security = off. That
// setting also refuses a policy that shows every row, so with policies each transaction
// ends by reading them again.
func (pc *policyChecker) guardPolicies() {
	if !pc.db.opened.Load().secured {
		pc.db.always = append(pc.db.always, setting{"row_security", "off"})
		return
	}
	pc.db.guards = []statement{pc.readPolicies(errclass.Misconfigured)}
}

// checkPolicies repeats Open's check of row-level security. Until it has passed again,
// recheckPolicies fails too.
func (pc *policyChecker) checkPolicies(ctx context.Context) error {
	return pc.db.run(ctx, nil, pc.readPolicies(func(err error) error {
		pc.doubtPolicies.Store(true)
		return errclass.Trouble(err, pgpolicy.Trouble)
	}))
}

// recheckPolicies runs checkPolicies if there is a reason to, and costs nothing otherwise.
// It keeps a relay from publishing events that it could not settle.
func (pc *policyChecker) recheckPolicies(ctx context.Context) error {
	if !pc.doubtPolicies.Load() || len(pc.db.always) > 0 { // the store of a tenant has guardPolicies
		return nil
	}
	err := pc.checkPolicies(ctx)
	if err == nil {
		pc.doubtPolicies.Store(false)
	}
	return err
}

// readPolicies returns a statement that fails if row-level security restricts the relay.
// Its error passes through mark.
func (pc *policyChecker) readPolicies(mark func(error) error) statement {
	byName := map[string]need{}
	var names []string
	for _, n := range needs() {
		if !n.optional() {
			name := pc.db.cfg.bare("{{name:" + n.token + "}}")
			byName[name], names = n, append(names, name)
		}
	}
	return statement{
		sql: queryRestricted, params: []param{textParam(pc.db.cfg.Names.Schema), texts(names)},
		row: func(v [][]byte) error {
			if n := byName[string(v[0])]; n.restricts(string(v[1])) {
				return mark(errRestricted(pc.db.cfg.expand("{{"+n.token+"}}"), string(v[2])))
			}
			return nil
		},
	}
}

// suspect makes recheckPolicies query the server until a check has passed.
func (pc *policyChecker) suspect() { pc.doubtPolicies.Store(true) }
