package postgres

import (
	"strconv"
	"sync"
)

// fetchVariant names one text of a fetch. testdata/fetch shows the whole statements.
type fetchVariant struct {
	form   fetchForm
	floors bool // it begins at the floors
	lanes  bool // it reads only some lanes
	// noRecords leaves the records of branches out of the controls.
	noRecords bool
	// busyKeys looks up only once each open key that many rows in flight have.
	busyKeys bool
	// withoutKeys leaves out the rows of some keys.
	withoutKeys bool
}

// short reports whether the text is that of the short statement.
func (v fetchVariant) short() bool { return v.form == shortForm || v.form == peekForm && !v.floors }

// Every variant begins with the parameters of queryFetch, and a short one with the first few.
const (
	fetchParams = 12
	shortParams = 6
)

// optionalParams name the parameters that only some variants have.
type optionalParams struct {
	firstIDs, lastIDs               string // the ranges
	scheduleFloor                   string
	heldFloor, retryFloor, askFirst string // the parts of the heldFloor
	sample                          string // of the rows in flight
	topicsLeftOut, keysLeftOut      string
}

// optionalParams numbers the parameters in the order in which fetchStatement passes them.
func (v fetchVariant) optionalParams() (p optionalParams) {
	count := fetchParams
	if v.short() {
		count = shortParams
	}
	next := func() string {
		count++
		return "$" + strconv.Itoa(count)
	}
	if v.form == rangesForm {
		p.firstIDs, p.lastIDs = next(), next()
	}
	if v.floors {
		p.scheduleFloor = next()
		p.heldFloor, p.retryFloor, p.askFirst = next(), next(), next()
	}
	if v.busyKeys {
		p.sample = next()
	}
	if v.withoutKeys {
		p.topicsLeftOut, p.keysLeftOut = next(), next()
	}
	return p
}

// fetchParts are the fragments in which the variants of a form differ. An empty one adds no condition.
type fetchParts struct {
	identity, bell    string
	firstIDs, lastIDs string
	names             string // the topics with their floors
	lanes             string
	wanted            string // a row is not in flight, and not of a key that is left out
	closed            string // a row's key has a held row
	heldOfKey         string
	scheduleFloor     string
	retryFloor        string
	controls          string
}

func (v fetchVariant) parts(identity, bell string) fetchParts {
	p := v.optionalParams()
	parts := fetchParts{
		identity: identity, bell: bell, firstIDs: p.firstIDs, lastIDs: p.lastIDs,
		names:     namesAll,
		wanted:    notInFlight,
		closed:    closedKey(nothingHeld, keyLookUp, p.sample),
		heldOfKey: heldRowsOf("o", "'-9223372036854775808'"),
		controls:  controlsOf(v.noRecords),
	}
	if v.floors {
		parts.names = namesKnown("$7", "$8", "$9")
		parts.closed = closedKey(p.askFirst+"::bool AND "+nothingHeld, keyLookUpAbove(p.heldFloor), p.sample)
		parts.heldOfKey = heldRowsOf("o", p.heldFloor)
		parts.scheduleFloor = "AND o.available_at >= " + scheduleStart(p.scheduleFloor)
		parts.retryFloor = "AND o.retry_at >= " + p.retryFloor + "::timestamptz"
	}
	if v.lanes {
		parts.lanes = "AND " + inLanes("$6")
	}
	if v.withoutKeys {
		parts.wanted += " AND " + notOfKeys(p.topicsLeftOut, p.keysLeftOut)
	}
	return parts
}

func (v fetchVariant) query(p fetchParts) string {
	switch v.form {
	case plainForm:
		return queryPlain(p)
	case rangesForm:
		return queryRanges(p)
	case shortForm:
		return queryShort(p)
	case peekForm:
		if v.floors {
			return queryPeekAbove(p)
		}
		return queryPeek(p)
	default:
		return queryFetch(p)
	}
}

// fetchTexts renders each variant when it is first used.
type fetchTexts struct {
	cfg      Config
	identity string
	// ofTenant keeps to the general and the plain form, because each of thousands of tenants has its own texts.
	ofTenant bool
	rendered sync.Map // by fetchVariant
}

func (t *fetchTexts) of(v fetchVariant) string {
	if sql, ok := t.rendered.Load(v); ok {
		return sql.(string)
	}
	sql := t.cfg.expand(v.query(v.parts(t.identity, t.cfg.literalName("{{bell}}"))))
	t.rendered.Store(v, sql)
	return sql
}
