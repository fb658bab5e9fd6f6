package sqlops

import (
	"cmp"
	"database/sql"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
)

// failuresText scans the column failures, after the last error.
type failuresText struct {
	lastError *string
	into      *storeapi.Failures
}

// Scan implements [sql.Scanner].
func (f failuresText) Scan(value any) error {
	var text sql.NullString
	err := text.Scan(value)
	*f.into = storeapi.DecodeFailures(*f.lastError, text.String)
	return err
}

// headersText scans headers into [operate.Event.RawHeaders].
type headersText struct {
	into      *string
	pageBytes *int
}

// Scan implements [sql.Scanner].
func (h headersText) Scan(value any) error {
	if *h.pageBytes > operate.PageHeaderBytes {
		return nil
	}
	var text sql.NullString
	err := text.Scan(value)
	*h.pageBytes += len(text.String)
	*h.into = cmp.Or(text.String, "{}")
	return err
}
