package migrate

import (
	"context"
	"fmt"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// The publication that a relay tails is no numbered migration either: an outbox of any
// version may get one, and the catalog says whether it has.

// WithPublication makes Up create p after the tables, and Status list it; nil is none.
// Down removes the outbox's publication in any case.
func (m *Migrator) WithPublication(p *outbox.Publication) *Migrator {
	m.publication = p
	return m
}

func (m *Migrator) published(ctx context.Context) (dbapi.Migration, error) {
	var problem string
	err := m.db.QueryRowContext(ctx, m.publication.ProblemSQL()).Scan(&problem)
	return dbapi.Migration{Name: "publication " + m.publication.Name, Applied: problem == ""}, err
}

// publish adds to ran what it did.
func (m *Migrator) publish(ctx context.Context, ran []string) ([]string, error) {
	state, err := m.published(ctx)
	if err != nil || state.Applied {
		return ran, err
	}
	if _, err := m.db.ExecContext(ctx, m.publication.CreateSQL()); err != nil {
		err = fmt.Errorf("%s: %w", state.Name, err)
		if sqlcode.Postgres(err) == sqlcode.Denied {
			err = relay.Hint(err, `it takes the table's owner, with CREATE on the database; "postrider migrate print --tail" ends with the statement`)
		}
		return ran, err
	}
	return append(ran, state.Name), nil
}

// unpublish comes after the tables have gone, so that a Down that is refused changes nothing.
func (m *Migrator) unpublish(ctx context.Context) error {
	p := m.names.Publication("")
	if _, err := m.db.ExecContext(ctx, p.DropSQL()); err != nil {
		return relay.Hint(fmt.Errorf("the tables are gone, but not publication %s: %w", p.Name, err), "as its owner: "+p.DropSQL())
	}
	return nil
}
