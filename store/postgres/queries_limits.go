package postgres

import "strings"

// headerSize is the length of the headers as they are sent. Rendering them costs time, so
// the stored size stands in where it is small and not that of a compressed value.
const headerSize = `CASE WHEN pg_column_size(headers) > 1000 OR pg_column_compression(headers) IS NOT NULL
	THEN octet_length(headers::text) ELSE coalesce(pg_column_size(headers), 0) END`

// largestPart is what relay.Limits bounds. It needs headerSize as the column header_size.
// The lengths of the other parts are in their TOAST pointers, so nothing is read.
const largestPart = `greatest(octet_length(payload), header_size, octet_length(type), octet_length(content_type))`

// sentColumns are rowColumns as they are sent, and then Row.Unloaded. They need largestPart
// as the column largest. A row that is not whole keeps a short type and content type.
const sentColumns = `id, event_id, generation, topic, key,
	CASE WHEN /whole/ OR octet_length(type) <= 255 THEN type END, schema_version, subject_version,
	CASE WHEN /whole/ THEN payload END,
	CASE WHEN /whole/ OR octet_length(content_type) <= 255 THEN content_type END,
	CASE WHEN /whole/ THEN headers END,
	created_at, queued_at, available_at, attempts, last_error, CASE WHEN largest > /limit/ THEN largest END`

// sentWithin fills in sentColumns. limit is the parameter that has Limits.RowBytes, and
// wanted is a further condition for sending a row whole.
func sentWithin(limit, wanted string) string {
	return strings.NewReplacer("/whole/", wanted+" AND largest <= "+limit, "/limit/", limit).Replace(sentColumns)
}
