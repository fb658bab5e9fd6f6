package postgres

// closedKey tells whether a row's key has a held row. It makes no look-up if noneHeld is true, which
// is nearly always. sample is the parameter with a sample of the rows in flight, or "".
func closedKey(noneHeld, lookUp, sample string) string {
	if sample != "" {
		lookUp = oncePerBusyKey(lookUp, sample)
	}
	return `CASE WHEN o.key = '' OR ` + noneHeld + ` THEN false ELSE ` + lookUp + ` END`
}

const nothingHeld = `NOT (SELECT EXISTS (SELECT FROM {{outbox}} h WHERE h.held IS NOT NULL))`

const keyLookUp = `coalesce((SELECT true FROM {{outbox}} h WHERE h.topic = o.topic AND h.key = o.key AND h.held IS NOT NULL LIMIT 1), false)`

// keyLookUpAbove is keyLookUp above the heldFloor.
func keyLookUpAbove(floor string) string {
	return `coalesce((SELECT true ` + heldRowsOf("o", floor) + ` LIMIT 1), false)`
}

// oncePerBusyKey runs a look-up only once for each open key that recurs in the sample (see package
// busykeys). The server hashes the subquery when a row first needs it.
//
// Index: outbox_pkey, and that of the look-up.
func oncePerBusyKey(lookUp, sample string) string {
	return `CASE WHEN (o.topic, o.key) IN (
	SELECT topic, key FROM (
		SELECT topic, key FROM {{outbox}} WHERE id = ANY (` + sample + `::bigint[]) GROUP BY topic, key HAVING count(*) > 1 OFFSET 0
	) o WHERE NOT ` + lookUp + `
) THEN false ELSE ` + lookUp + ` END`
}
