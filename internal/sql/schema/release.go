package schema

import (
	"fmt"

	"github.com/postrider/postrider/internal/sql/sqlcode"
	"github.com/postrider/postrider/internal/sql/sqldialect"
	"github.com/postrider/postrider/internal/stored/release"
	"github.com/postrider/postrider/relay/driver"
)

// releaseVersion is the first version that records the lowest release.
const releaseVersion = 6

// CheckRelease applies [release.Check] to tables of a version. ask runs a query for one integer.
//
// A missing privilege is only a finding, because a migration on MySQL cannot grant it, and a relay
// that has worked before a migration must work after it. An older library's tools can drop the
// table, which they do not know.
func CheckRelease(version int, ask func(query string, into *int) error) ([]driver.Finding, error) {
	if version < releaseVersion {
		return nil, nil
	}
	var lowest int
	err := ask(`SELECT coalesce(max(lowest), 0) FROM {{outbox_release}}`, &lowest)
	switch {
	case err == nil:
		return nil, release.Check(lowest)
	case sqlcode.Of(err) == sqlcode.Denied, sqldialect.IsMissing(err):
		return []driver.Finding{{
			Problem: fmt.Sprintf("the relay cannot check whether the outbox needs a newer release: %v", err),
			Hint:    `run "postrider grants"; if the table is missing, first run the output of "postrider migrate print --format sql"`,
		}}, nil
	}
	return nil, err
}
