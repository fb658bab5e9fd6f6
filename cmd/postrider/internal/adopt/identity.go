package adopt

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/adopted"
)

var (
	ids         = names("id event_id message_id outbox_id seq sequence position offset uuid guid")
	eventIDs    = names("event_id message_id uuid guid event_uuid external_id")
	uuidPattern = regexp.MustCompile(`^[0-9a-fA-F]{32}$`)
)

// idFinder maps the id, the event id and the order of the rows.
type idFinder struct{ inquiry }

// find maps the columns that tell rows apart and the column that orders them. An id from
// a sequence does both, so it is preferred to a uuid.
func (f *idFinder) find() error {
	key := f.uniqueKey()
	// The key of a partitioned table includes the partitioning column, but a mark changes and
	// so cannot identify a row.
	if rest := slices.DeleteFunc(slices.Clone(key), f.isMark); f.table.Partitioned && f.answers.ID == "" && len(rest) > 0 {
		key = rest
	}
	switch {
	case len(key) == 0:
		return relay.Hint(errors.New("it has no unique column and no unique key: one event could be settled for another"),
			fmt.Sprintf("ALTER TABLE %s %s", f.table.Name, f.table.sql().addSequence(sequenceName(f.table))))
	case len(key) == 1:
		f.draft.ID = key[0]
		f.pool.use(f.draft.ID)
	case !f.partitionedByTime(key):
		f.draft.IDOf = key // its parts stay free: one of them is often the event's key
	}
	id := f.table.column(f.draft.ID)
	if id != nil && id.kind == kindInt {
		f.draft.EventID = f.pool.take(eventIDs, func(c *Column) bool {
			return c.kind == kindUUID || f.table.dynamicTypes() && is(kindText, kindBytes)(c)
		})
		if f.draft.EventID == "" {
			f.primaryAsEventID()
		}
		return nil
	}
	f.draft.OrderBy = f.pool.takeIf(func(c *Column) bool { return c.kind == kindInt && c.Serial })
	if id == nil {
		f.draft.EventID = f.pool.takeIf(func(c *Column) bool { return c.kind == kindUUID && plain(c.Name) == "id" })
	} else if f.holdsOtherText(id) {
		f.draft.IDAs = adopted.IDText
	}
	return nil
}

// primaryAsEventID keeps the events' ids when a table has got a sequence beside its primary key.
func (f *idFinder) primaryAsEventID() {
	f.draft.EventID = f.pool.take(ids, func(c *Column) bool {
		return is(kindUUID, kindText, kindBytes)(c) && slices.Equal(f.table.primary(), []string{c.Name})
	})
	if c := f.table.column(f.draft.EventID); c != nil && f.holdsOtherText(c) {
		f.draft.IDAs = adopted.IDText
	}
}

// holdsOtherText reports whether the sample shows that a text column has no uuids. SQLite may keep
// a uuid's bytes in such a column.
func (f *idFinder) holdsOtherText(c *Column) bool {
	if c.kind != kindText || len(f.table.Sample.rows()) == 0 || f.table.dynamicTypes() {
		return false
	}
	return !f.table.Sample.any(func(r Row) bool { return uuidPattern.MatchString(strings.ReplaceAll(r[c.Name], "-", "")) })
}

func (f *idFinder) isMark(name string) bool {
	c := f.table.column(name)
	return name == f.answers.SentColumn || name == f.answers.StatusColumn ||
		c != nil && !f.table.isTime(c) && (c.kind == kindBool || f.table.plays(roleSent, roleUnsent, roleStatus)(c))
}

func (f *idFinder) uniqueKey() []string {
	if f.answers.ID != "" {
		return strings.Split(f.answers.ID, ",")
	}
	usable := is(kindInt, kindUUID, kindText, kindBytes, kindOther)
	primary := func(c *Column) bool { return slices.Equal(f.table.primary(), []string{c.Name}) }
	for _, test := range []func(*Column) bool{
		func(c *Column) bool { return c.kind == kindInt && c.Serial && primary(c) },
		func(c *Column) bool { return c.kind == kindInt && c.Serial },
		primary,
		func(c *Column) bool { return slices.Contains(ids, plain(c.Name)) },
		func(c *Column) bool { return !c.Nullable && f.table.primary() == nil },
	} {
		if found := f.pool.free(func(c *Column) bool { return usable(c) && f.table.unique(c.Name) && test(c) }); found != nil {
			return []string{found[0].Name}
		}
	}
	for _, i := range f.table.Indexes {
		if i.Unique && i.Where == "" && len(i.Columns) == 2 && f.timeOf(i.Columns) >= 0 {
			return i.Columns
		}
	}
	if key := f.table.primary(); key != nil {
		return key
	}
	for _, i := range f.table.Indexes {
		if i.Unique && i.Where == "" && !slices.ContainsFunc(i.Columns, func(name string) bool { return f.table.column(name) == nil || f.table.column(name).Nullable }) {
			return i.Columns
		}
	}
	return nil
}

// timeOf returns the place of the time in a key that consists of an id and a time, or -1.
func (f *idFinder) timeOf(key []string) int {
	for i := range key {
		at, id := f.table.column(key[i]), f.table.column(key[len(key)-1-i])
		if len(key) == 2 && at != nil && id != nil && !f.table.dynamicTypes() && at.kind == kindTime && is(kindInt, kindUUID)(id) &&
			(id.Serial || slices.Contains(ids, plain(id.Name))) {
			return i
		}
	}
	return -1
}

// partitionedByTime maps the key of a table that is partitioned by time, where the id alone
// cannot have a unique index.
func (f *idFinder) partitionedByTime(key []string) bool {
	i := f.timeOf(key)
	if i >= 0 {
		f.draft.CreatedAt, f.draft.ID = key[i], key[1-i]
		f.pool.use(key...)
	}
	return i >= 0
}
