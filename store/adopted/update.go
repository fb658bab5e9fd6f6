package adopted

import (
	"slices"
	"time"
)

// update builds a statement that writes the relay's marks into rows of their table.
type update struct {
	sh      *shape
	m       Mapping
	st      *stmt
	now     time.Time
	written []string
}

func (sh *shape) update(now time.Time) *update {
	st := (&stmt{d: sh.s.d}).add("UPDATE ", sh.name, " AS t SET ")
	return &update{sh: sh, m: sh.s.cfg.Mapping, st: st, now: now}
}

// set assigns to a column, if the mapping has one. The first assignment to a column stands.
func (u *update) set(name string, value func(column) string) {
	if name == "" || slices.Contains(u.written, name) {
		return
	}
	if u.written = append(u.written, name); len(u.written) > 1 {
		u.st.add(", ")
	}
	u.st.add(u.sh.s.d.Quote(name), " = ", value(u.sh.column(name)))
}

func (u *update) setTime(name string, at time.Time) {
	u.set(name, func(c column) string { return u.sh.s.d.time(c.kind, u.st.arg(u.sh.stamp(at, c))) })
}

func (u *update) setConstant(name, value string) {
	u.set(name, func(c column) string { return u.sh.state.constant(c, value) })
}

// clear empties a column: NULL where it may be, else the empty text or 0. A time that must
// have a value keeps it.
func (u *update) clear(name string) {
	switch c := u.sh.column(name); {
	case c.nullable:
		u.set(name, func(column) string { return "NULL" })
	case c.character:
		u.setConstant(name, "")
	case c.kind == kindInt:
		u.setConstant(name, "0")
	}
}

func (u *update) assign(values map[string]string) {
	for _, name := range sortedKeys(values) {
		switch a, _ := parseAssigned(values[name]); { // Validate has seen it
		case a.now:
			u.setTime(name, u.now.Add(a.after))
		case a.constant != nil:
			u.setConstant(name, *a.constant)
		default:
			u.clear(name)
		}
	}
}

// undo takes back the times and flags that assign wrote.
func (u *update) undo(values map[string]string) {
	for _, name := range sortedKeys(values) {
		switch value := values[name]; {
		case value == "=true":
			u.setConstant(name, "false")
		case value == "=1":
			u.setConstant(name, "0")
		case len(value) > 0 && value[0] != '=':
			u.clear(name)
		}
	}
}

// where ends the assignments with a condition; more conditions may follow.
func (u *update) where(condition string) *stmt {
	u.setTime(u.m.UpdatedAt, u.now)
	// MySQL sets a timestamp anew by itself, and what is held is known by that time.
	if c := u.sh.column(u.m.CreatedAt); u.sh.s.d.autoTimestamps && isTime(c.kind) {
		u.set(c.name, func(c column) string { return u.sh.ref(c.name) })
	}
	return u.st.add(" WHERE ", condition)
}

func (u *update) setSent() {
	switch sent := u.m.Sent; sent.As {
	case SentFlag:
		u.set(sent.Column, func(c column) string { return u.sh.s.d.truth(c.kind) })
	case SentTime, SentEpoch:
		u.setTime(sent.Column, u.now)
	}
	if u.m.Status.Sent != "" {
		u.setConstant(u.m.Status.Column, u.m.Status.Sent)
	}
	u.setTime(u.m.SentAt, u.now)
	u.assign(u.m.OnSent)
}

// sent marks unsent rows as sent.
func (u *update) sent() *stmt {
	u.setSent()
	u.clear(u.m.LastError)
	return u.where(u.sh.unsent())
}

// dead marks unsent rows as dead letters. Without a status for that they are marked as
// sent: the table has no other state that ends an event.
func (u *update) dead() *stmt {
	u.assign(u.m.OnDead)
	if u.m.Status.Dead == "" {
		u.setSent()
	} else {
		u.setConstant(u.m.Status.Column, u.m.Status.Dead)
	}
	return u.where(u.sh.unsent())
}

// failed writes how often and why an event failed, and when it is tried again unless that
// is the zero time. It is nil if the table has columns for none of these.
func (u *update) failed(again time.Time, attempts int, cause string) *stmt {
	if !again.IsZero() {
		u.setTime(u.m.RetryAt, again)
	}
	u.set(u.m.Attempts, func(c column) string { return u.st.arg(saturate(attempts, c.max)) })
	if cause == "" {
		u.clear(u.m.LastError)
	}
	u.set(u.m.LastError, func(c column) string {
		if c.width > 0 {
			cause = u.sh.clean(cause, c.width)
		}
		return u.st.arg(cause)
	})
	if u.written == nil {
		return nil
	}
	return u.where(u.sh.unsent())
}

// pending takes all marks off rows, so that they are sent again.
func (u *update) pending() *stmt {
	if sent := u.m.Sent; sent.As == SentFlag || sent.As == SentEpoch {
		u.setConstant(sent.Column, "0")
	} else {
		u.clear(sent.Column)
	}
	if status := u.m.Status; status.Column != "" && status.Pending[0] == "" {
		u.clear(status.Column)
	} else if status.Column != "" {
		u.setConstant(status.Column, status.Pending[0])
	}
	if u.sh.column(u.m.SentAt).nullable {
		u.clear(u.m.SentAt)
	}
	u.clear(u.m.LastError)
	u.setConstant(u.m.Attempts, "0")
	u.undo(u.m.OnSent)
	u.undo(u.m.OnDead)
	return u.where("1 = 1")
}
