package operate

import (
	"context"
	"database/sql"
	"fmt"
	"time"
)

// Entry is one line of the audit. It was written in the transaction that it tells of.
type Entry struct {
	ID int64     `json:"id,string"`
	At time.Time `json:"at"`
	// By is who the operator said they were, User who the database took them for.
	By   string `json:"by"`
	User string `json:"database_user,omitempty"`
	// Action is that of an operation, or pause or resume.
	Action    string `json:"action"`
	Operation int64  `json:"operation,string,omitempty"`
	Detail    string `json:"detail"`
	Reason    string `json:"reason,omitempty"`
}

// Audit returns up to limit entries, the newest first. Unless before is 0, their ids are
// below it.
func (o Outbox) Audit(ctx context.Context, before int64, limit int) ([]Entry, error) {
	page, err := o.newest(ctx, before, limit)
	if err != nil {
		return nil, err
	}
	entries, err := collect(ctx, o, o.DB, func(e *Entry) []any {
		return []any{&e.ID, instant{&e.At}, &e.By, &e.User, &e.Action, &e.Operation, &e.Detail, &e.Reason}
	}, "SELECT id, "+o.micros("acted_at")+", actor, db_user, action, coalesce(operation, 0), detail, reason FROM {{outbox_audit}} "+page)
	if err != nil {
		return nil, fmt.Errorf("audit: %w", err)
	}
	return entries, nil
}

func (o Outbox) record(ctx context.Context, tx *sql.Tx, by Actor, action string, operation int64, detail string) error {
	_, err := o.exec(ctx, tx, fmt.Sprintf(`INSERT INTO {{outbox_audit}} (acted_at, db_user, operation, actor, action, detail, reason)
		VALUES (%s, %s, nullif(%d, 0), $1, $2, $3, $4)`, o.sql().Now, o.sql().SessionUser, operation),
		by.Name, action, detail, by.Reason)
	if err != nil {
		return fmt.Errorf("audit: %w", err)
	}
	return nil
}
