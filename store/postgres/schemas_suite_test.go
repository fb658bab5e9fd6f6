package postgres

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay/driver"
)

func TestSchemas_Suite_S51(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newDatabase(t, databaseOption{roles: `ALTER ROLE %s SET search_path = ''`})
	storetest.Run(t, func(t *testing.T) storetest.Harness {
		if strings.Contains(t.Name(), "/Compete/") || strings.Contains(t.Name(), "/Resolve/") {
			t.Skip("not with many schemas") // as the suite would say, after tables were made for it
		}
		e := newEstate(t, d)
		a := e.tenant(t, "a")
		keeping := func(delivered, dead time.Duration) func(testing.TB) storeapi.Store {
			return func(t testing.TB) storeapi.Store {
				s := e.open(t, func(c *SchemasConfig) { c.Retention, c.DeadRetention = delivered, dead })
				return oneOf{Schemas: s, schema: a.names.Schema}
			}
		}
		pause := e.hub.Pause
		if strings.Contains(t.Name(), "/Branches/") { // these pauses meet the records, which are the tenant's
			pause = a.Pause
		}
		return storetest.Harness{
			Connect: keeping(0, 0), Begin: a.Begin, Look: a.Look, Pause: pause,
			Caps: storetest.Caps{
				Lanes: true, Writers: true, AnyKey: true, WithoutKeys: true, Probes: true,
				TellsCopies: true, RefuseCopies: a.RefuseCopies,
				NoRetention: keeping(NoRetention, 0), ShortRetention: keeping(time.Second, time.Second),
			},
		}
	})
}

// oneOf shows a Schemas with the topics and ids of one of its schemas, which are what the
// suite writes and expects.
type oneOf struct {
	*Schemas
	schema string
}

func changed[T any](list []T, change func(*T)) []T {
	list = slices.Clone(list)
	for i := range list {
		change(&list[i])
	}
	return list
}

func (o oneOf) idIn(id *storeapi.RowID) { id.Hi = o.tenant(o.schema).number }
func (o oneOf) topicIn(t *string)       { *t = naming.SchemaPrefix(o.schema) + *t }
func (o oneOf) topicOut(t *string)      { _, *t = naming.SplitTopic(*t) }
func (o oneOf) keyIn(k *storeapi.Key)   { o.topicIn(&k.Topic) }
func (o oneOf) keyOut(k *storeapi.Key)  { o.topicOut(&k.Topic) }

func (o oneOf) Archive() storeapi.Archive { return archiveOfOne{o.Schemas.Archive(), o} }

type archiveOfOne struct {
	storeapi.Archive
	of oneOf
}

func (a archiveOfOne) Recall(ctx context.Context, q storeapi.RecallQuery, each func(storeapi.Row) error) (string, error) {
	wanted := q.Topic
	q.Topic = func(name string) bool {
		schema, topic := naming.SplitTopic(name)
		return schema == a.of.schema && wanted(topic)
	}
	return a.Archive.Recall(ctx, q, func(r storeapi.Row) error {
		a.of.keyOut(&r.Key)
		return each(r)
	})
}

func (o oneOf) rowOut(r *storeapi.Row) {
	r.ID.Hi -= o.tenant(o.schema).number
	o.keyOut(&r.Key)
}

func (o oneOf) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	q.Skip, q.Without = changed(q.Skip, o.idIn), changed(q.Without, o.topicIn)
	q.Probe = changed(q.Probe, o.idIn)
	keys := map[string][]string{}
	for topic, own := range q.WithoutKeys {
		o.topicIn(&topic)
		keys[topic] = own
	}
	q.WithoutKeys = keys
	f, err := o.Schemas.Fetch(ctx, q)
	for _, id := range q.Probe {
		if ref, ok := f.Probed[id]; ok {
			ref.ID.Hi = 0
			f.Probed[storeapi.IntID(id.Int())] = ref
		}
	}
	f.Rows, f.Closed, f.Due = changed(f.Rows, o.rowOut), changed(f.Closed, o.rowOut), changed(f.Due, o.keyOut)
	f.Paused = changed(f.Paused, func(c *storeapi.Control) {
		c.Name = strings.TrimPrefix(strings.TrimPrefix(c.Name, naming.EverySchema), naming.SchemaPrefix(o.schema))
	})
	return f, err
}

func (o oneOf) ReadKeys(ctx context.Context, keys []storeapi.Key, limit int) ([]storeapi.KeyRead, error) {
	reads, err := o.Schemas.ReadKeys(ctx, changed(keys, o.keyIn), limit)
	return changed(reads, func(r *storeapi.KeyRead) {
		o.keyOut(&r.Key)
		r.Rows = changed(r.Rows, o.rowOut)
	}), err
}

func (o oneOf) HeldKeys(ctx context.Context, after storeapi.Key, limit int) ([]storeapi.Key, storeapi.Key, error) {
	o.keyIn(&after)
	keys, next, err := o.Schemas.HeldKeys(ctx, after, limit)
	o.keyOut(&next)
	return changed(keys, o.keyOut), next, err
}

func (o oneOf) Settle(ctx context.Context, s storeapi.Settlement) (storeapi.Settled, error) {
	s.Delivered = changed(s.Delivered, func(r *storeapi.Ref) { o.idIn(&r.ID) })
	s.Dropped = changed(s.Dropped, func(r *storeapi.Ref) { o.idIn(&r.ID) })
	s.Ignored = changed(s.Ignored, func(r *storeapi.Ref) { o.idIn(&r.ID) })
	s.Marks = changed(s.Marks, func(m *storeapi.Mark) { o.idIn(&m.ID) })
	s.Dead = changed(s.Dead, func(d *storeapi.Death) { o.idIn(&d.ID) })
	return o.Schemas.Settle(ctx, s)
}

func (o oneOf) Split(ctx context.Context, splits []storeapi.Split) []storeapi.SplitResult {
	return o.Schemas.Split(ctx, changed(splits, func(s *storeapi.Split) {
		o.topicIn(&s.Topic)
		s.Rows = changed(s.Rows, func(r *storeapi.SplitRow) { o.idIn(&r.ID) })
	}))
}

func (o oneOf) SetBranches(ctx context.Context, records map[string]storeapi.Record) (map[string]storeapi.RecordResult, error) {
	results, err := o.Schemas.SetBranches(ctx, renamed(records, o.topicIn))
	return renamed(results, o.topicOut), err
}

func renamed[T any](byTopic map[string]T, change func(*string)) map[string]T {
	all := map[string]T{}
	for topic, value := range byTopic {
		change(&topic)
		all[topic] = value
	}
	return all
}

// Promote comes after a fetch, as it does in a relay.
func (o oneOf) Promote(ctx context.Context, limit int) (storeapi.Promoted, error) {
	if _, err := o.Fetch(ctx, storeapi.FetchQuery{}); err != nil {
		return storeapi.Promoted{}, err
	}
	return o.Schemas.Promote(ctx, limit)
}

func (o oneOf) Renew(ctx context.Context, f driver.Fence, report string) ([]driver.Member, error) {
	members, err := o.Schemas.Renew(ctx, f, report)
	return changed(members, func(m *driver.Member) { m.Claim, _, _ = strings.Cut(m.Claim, " of ") }), err
}

func (o oneOf) Report(ctx context.Context) (driver.Report, error) {
	r, err := o.Schemas.Report(ctx)
	r.Topics = changed(r.Topics, func(t *driver.TopicReport) { o.topicOut(&t.Topic) })
	return r, err
}

// The schemas are also unknown while the store opens another server.
func TestSchemas_RecallFailsWhileTheSchemasAreUnknown(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newEstate(t, newDatabase(t, databaseOption{})).open(t)
	s.locked(func() { s.tenants = nil })
	q := storeapi.RecallQuery{Since: time.Now(), Until: time.Now(), Topic: func(string) bool { return true }}
	if missing, err := s.Archive().Recall(t.Context(), q, func(storeapi.Row) error { return nil }); err == nil {
		t.Errorf("no error, and missing %q", missing)
	}
}
