package existing

import (
	"context"
	"fmt"
	"slices"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted"
)

// largeObjectTest is true if each value of a column is the number of a large object. The server
// evaluates it, so no payload is read. The nested CASE keeps other texts from the casts.
const largeObjectTest = `bool_and(CASE WHEN octet_length(v) > 10 THEN false WHEN v !~ '^[0-9]+$' THEN false
	ELSE CASE WHEN v::bigint > 4294967295 THEN false
		ELSE EXISTS (SELECT FROM pg_catalog.pg_largeobject_metadata m WHERE m.oid = v::bigint::oid) END END)::text
	FROM (SELECT %[1]s AS v FROM %[2]s t WHERE %[1]s IS NOT NULL %[3]s LIMIT %[4]d) newest`

// findLargeObjects finds the text columns in which Hibernate's @Lob has stored numbers of large
// objects. It tests the newest rows, because the objects of old ones may have been removed.
func (s *sampler) findLargeObjects(ctx context.Context) {
	if s.Dialect != outbox.Postgres {
		return
	}
	order := ""
	if s.Sample.Ordered > 0 {
		order = "ORDER BY t." + s.identifier(s.ageColumn()) + " DESC"
	}
	for i := range s.Columns {
		c := &s.Columns[i]
		// The sample has shown the other texts to be something else.
		possible := s.Sample.any(func(r Row) bool { return r[c.Name] == hidden || isNumber(r[c.Name]) })
		if c.kind != kindText || s.role(c) != roleNone || !possible {
			continue
		}
		rows, err := s.query(ctx, []string{"all"}, fmt.Sprintf(largeObjectTest, s.text(c), s.qualified(s.Name), order, sampleRows))
		if err == nil && len(rows) == 1 && rows[0]["all"] == "true" {
			s.Sample.LargeObjects = append(s.Sample.LargeObjects, c.Name)
		}
	}
}

// largeObject sends the content of the large objects that the payload column names.
func (p *proposer) largeObject() {
	if p.Sample != nil && slices.Contains(p.Sample.LargeObjects, p.m.Payload) {
		p.m.PayloadAs = adopted.PayloadLargeObject
		p.note("%s holds the numbers of large objects, so the relay sends the content of those objects.", p.m.Payload)
	}
}
