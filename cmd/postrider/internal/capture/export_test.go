package capture

import (
	"context"
	"fmt"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/outbox"
)

// InstallPlain installs a trigger that only copies the row, and fails if a column is missing.
func (d *Database) InstallPlain(ctx context.Context, c config.Capture) error {
	schema, err := d.Schema(ctx)
	if err != nil {
		return err
	}
	r, err := d.rowOf(ctx, schema, c)
	if err != nil {
		return err
	}
	t := trigger{table: r.table, name: "postrider_capture_plain", body: plainBodies[d.dialect](d.outboxFrom(r.table, schema), r)}
	return d.Apply(ctx, d.kind.change(TableName{schema, d.names.Table}, step{table: r.table, create: []trigger{t}, row: r}))
}

var plainBodies = map[outbox.Dialect]func(into string, r row) string{outbox.Postgres: postgresPlainBody, outbox.MySQL: mysqlInsert}

func postgresPlainBody(into string, r row) string {
	values := postgresValues(r, postgresNew(r))
	if r.id != nil && r.id.Type == "uuid" {
		values[0] = "coalesce(NEW." + postgres.Quote(r.id.Name) + ", gen_random_uuid())"
	}
	return fmt.Sprintf(`
BEGIN
    INSERT INTO %s %s VALUES (
        %s);
    RETURN NULL;
END `, into, postgresColumns, strings.Join(values, ",\n        "))
}
