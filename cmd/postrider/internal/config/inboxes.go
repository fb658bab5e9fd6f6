package config

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
)

// sqlInbox is where a SQL inbox records the ids of events. It has no host, because one server can
// have many names.
type sqlInbox struct{ kind, database, schema, table, consumer string }

// sqlInbox reports false for any other kind of broker, and for a URL that is not valid.
func (b Broker) sqlInbox() (sqlInbox, bool) {
	kind, isInbox := strings.CutPrefix(b.scheme(), "sql+")
	options, err := b.AllOptions()
	if !isInbox || err != nil {
		return sqlInbox{}, false
	}
	text, _ := b.Connect() // AllOptions has read it
	_, address, _ := strings.Cut(text, ":")
	at := sqlInbox{kind: kind, schema: options["schema"], table: cmp.Or(options["inbox"], "inbox"), consumer: cmp.Or(options["consumer"], "postrider")}
	_, name, _ := strings.Cut(strings.TrimPrefix(address, "//"), "/")
	switch kind {
	case "sqlite":
		at.database, _ = filepath.Abs(strings.TrimPrefix(address, "//"))
		at.schema = cmp.Or(at.schema, "main")
	case "mysql":
		at.schema = cmp.Or(at.schema, name)
	default:
		at.kind, at.database, at.schema = "postgres", cmp.Or(options["dbname"], name), cmp.Or(at.schema, "public")
	}
	return at, true
}

// checkInboxes refuses two branches of which one would take the other's copy for a duplicate.
// All copies of an event have its id.
func (r *Route) checkInboxes(brokers []Broker, path string, problems *Problems) {
	if len(r.Branches) < 2 {
		return
	}
	earlier := map[sqlInbox][]Target{}
	for _, t := range r.targets(path) {
		i := slices.IndexFunc(brokers, func(b Broker) bool { return b.Name == t.Broker })
		if i < 0 {
			continue
		}
		inbox, ok := brokers[i].sqlInbox()
		if !ok {
			continue
		}
		if j := slices.IndexFunc(earlier[inbox], func(o Target) bool { return o.Condition.overlaps(t.Condition) }); j >= 0 {
			problems.add(t.path, `has the same SQL inbox and consumer name as branch %q, so one would skip the other's events as duplicates `+
				`(give each its own value of the option "consumer")`, printable(earlier[inbox][j].Condition.Name))
		}
		earlier[inbox] = append(earlier[inbox], t)
	}
}
