package postgres

import (
	"fmt"
	"strings"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/busykeys"
)

// closedKey tells whether a row's key has a held row. While nothing at all is held,
// which is nearly always, no look-up is made.
const closedKey = `CASE WHEN o.key = '' OR ` + nothingHeld + ` THEN false ELSE ` + keyLookUp + ` END`

const nothingHeld = `NOT (SELECT EXISTS (SELECT FROM {{outbox}} h WHERE h.held IS NOT NULL))`

const keyLookUp = `coalesce((SELECT true FROM {{outbox}} h WHERE h.topic = o.topic AND h.key = o.key AND h.held IS NOT NULL LIMIT 1), false)`

// keyLookUpOf returns keyLookUp, or its equivalent above the heldFloor.
func keyLookUpOf(form fetchForm, floors bool) string {
	if !floors {
		return keyLookUp
	}
	return `coalesce((SELECT true ` + heldRowsOf("o", floorPlaceholdersOf(form).heldID) + ` LIMIT 1), false)`
}

// unlessBusyAndOpen wraps a key's look-up (see package busykeys). It needs the look-up, and the
// number of the parameter with the sample. The server hashes the subquery when a row first needs it.
//
// Index: outbox_pkey, and that of the look-up.
const unlessBusyAndOpen = `CASE WHEN (o.topic, o.key) IN (
	SELECT topic, key FROM (
		SELECT topic, key FROM {{outbox}} WHERE id = ANY ($%[2]d::bigint[]) GROUP BY topic, key HAVING count(*) > 1 OFFSET 0
	) o WHERE NOT %[1]s
) THEN false ELSE %[1]s END`

// oncePerBusyKey makes a statement run its look-up only once for each open key that many of the rows have.
func (c Config) oncePerBusyKey(st statement, lookUp string, rows []relay.RowID) statement {
	sample := busykeys.Sample(rows)
	if sample == nil {
		return st
	}
	st.params = append(st.params, idArray(sample))
	st.sql = strings.ReplaceAll(st.sql, c.expand(lookUp), c.expand(fmt.Sprintf(unlessBusyAndOpen, lookUp, len(st.params))))
	return st
}
