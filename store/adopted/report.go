package adopted

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/adopted/internal/cursor"
	"github.com/postrider/postrider/store/adopted/internal/dialect"
	"github.com/postrider/postrider/store/adopted/internal/pool"
	"github.com/postrider/postrider/store/adopted/internal/query"
	"github.com/postrider/postrider/store/internal/xslices"
)

// reportRows bounds each count.
const reportRows = 100_000

// Report implements storeapi.Reporter: the counts of the adopted table, with Postrider's dead letters.
func (s *Store) Report(ctx context.Context) (driver.Report, error) {
	sess, err := s.open()
	if err != nil {
		return driver.Report{}, err
	}
	own, err := s.cfg.Own.Report(ctx)
	if err != nil {
		return own, err
	}
	var report driver.Report
	err = sess.floors.read(ctx, sess.floors.wanted.Load(), func(f *floor) error {
		report = own
		report.Topics, report.LeftOut = slices.Clone(own.Topics), slices.Clone(own.LeftOut)
		if err := sess.counter.countPending(ctx, f, &report); err != nil {
			return err
		}
		return sess.counter.countLeftOut(ctx, f, &report, true)
	})
	if err == nil {
		err = sess.counter.countHeld(ctx, &report)
	}
	slices.SortFunc(report.Topics, func(a, b driver.TopicReport) int { return cmp.Compare(a.Topic, b.Topic) })
	return report, s.pool.Wrap("report on", err)
}

// counter counts the table's rows for reports and previews.
type counter struct {
	pool   *pool.Pool
	table  *query.Table
	times  *query.Timestamps
	floors *floors
	holds  *query.Holds
	cursor *cursor.Cursor
	cache  *countCache
}

// topicOf returns a topic's part of a report.
func topicOf(r *driver.Report, name string) *driver.TopicReport {
	i := slices.IndexFunc(r.Topics, func(t driver.TopicReport) bool { return t.Topic == name })
	if i < 0 {
		i = len(r.Topics)
		r.Topics = append(r.Topics, driver.TopicReport{Topic: name})
	}
	return &r.Topics[i]
}

func (ct *counter) countPending(ctx context.Context, f *floor, report *driver.Report) error {
	now, err := ct.pool.Now(ctx, ct.pool.DB)
	if err != nil {
		return err
	}
	ways, err := ct.floors.above(f).Scans(ctx, ct.pool.DB)
	for _, way := range ways {
		if err := ct.countScan(ctx, way, now, report); err != nil {
			return err
		}
	}
	return err
}

func (ct *counter) countScan(ctx context.Context, way query.Scan, now time.Time, report *driver.Report) error {
	m := ct.table.Mapping
	st := ct.table.Dialect.NewStmt()
	st.Add("SELECT topic, past, available, min(created), count(*) FROM (SELECT ", ct.table.Topic(), " AS topic, CASE WHEN ")
	ct.times.AddPast(st, m.AvailableAt, now)
	st.Add(" THEN 1 ELSE 0 END AS past, ", ct.table.TimeText(m.AvailableAt), " AS available, ", ct.table.TimeText(m.CreatedAt), " AS created", way.From, ct.table.AndValid(),
		" ORDER BY ", way.Order, " LIMIT ", strconv.Itoa(reportRows), ") o GROUP BY topic, past, available")
	type group struct {
		topic, available, created string
		past, n                   int64
	}
	groups, err := pool.Collect(ctx, ct.pool, st.String(), st.Args, func(scan func(...any) error) (g group, err error) {
		err = scan(&g.topic, &g.past, &g.available, &g.created, &g.n)
		return g, err
	})
	var rows int64
	for _, g := range groups {
		rows += g.n
		t, since := topicOf(report, g.topic), ct.table.ParseCreated(g.created)
		if due := ct.table.Zone.Read(ct.table.Column(m.AvailableAt), g.available); due.After(since) {
			since = due
		}
		if g.past == 0 || since.After(now) && g.available != "" {
			t.ScheduledEvents += g.n
			report.ScheduledEvents += g.n
			continue
		}
		t.PendingEvents += g.n
		report.PendingEvents += g.n
		if !since.IsZero() {
			t.OldestPendingSeconds = max(t.OldestPendingSeconds, now.Sub(since).Seconds())
			report.OldestPendingSeconds = max(report.OldestPendingSeconds, t.OldestPendingSeconds)
		}
	}
	if rows == reportRows {
		report.Estimated, report.TopicsCut = true, true
	}
	return err
}

func (ct *counter) countHeld(ctx context.Context, report *driver.Report) error {
	text := "SELECT topic, held, count(*), count(DISTINCT name) FROM (SELECT h.topic, h.held, h.key AS name FROM " + ct.table.HoldTable + " h WHERE h.source = " +
		ct.table.Dialect.Literal(ct.table.Source) + " AND h.held IS NOT NULL AND " + ct.holds.Alive() + " LIMIT " + strconv.Itoa(reportRows) + ") o GROUP BY topic, held"
	type group struct {
		topic, held string
		rows, keys  int64
	}
	groups, err := pool.Collect(ctx, ct.pool, text, nil, func(scan func(...any) error) (g group, err error) {
		err = scan(&g.topic, &g.held, &g.rows, &g.keys)
		return g, err
	})
	for _, g := range groups {
		topicOf(report, g.topic).HeldEvents += g.rows
		report.HeldEvents += g.rows
		if g.held == string(storeapi.HeldBlocked) {
			report.BlockedKeys += g.keys
		}
	}
	return err
}

// countCache caches the counts of the unsent rows that no relay will send as they are.
//
// Without an index a count reads the whole table. So a slow count is used again for many
// times as long as it took, and one that takes too long is given up.
type countCache struct {
	mu   sync.Mutex
	slow map[string]tally // by reason
}

// tally is the result of one count.
type tally struct {
	rows       int64
	oldest     time.Time
	incomplete bool
	until      time.Time // when it is counted again
}

// omission is a reason for which rows are left out.
type omission struct {
	reason, hint string
	from         []string // FROM and WHERE of queries for the rows
}

const (
	// slowCount is the time from which a count is used again.
	slowCount = 500 * time.Millisecond
	// countRest is how many times longer than a slow count the rest after it is.
	countRest = 20
)

// omissions lists the reasons that apply to the mapping. Those that no index of unsent rows
// serves are listed only if all is set.
func (ct *counter) omissions(ctx context.Context, f *floor, all bool) (list []omission, err error) {
	table := func(condition string) []string {
		return xslices.Map(ct.floors.scans(f, condition+ct.table.AndWhere()), func(way query.Scan) string { return way.From })
	}
	if valid := ct.table.Valid(); len(valid) > 0 {
		ways, err := ct.floors.above(f).Scans(ctx, ct.pool.DB)
		if err != nil {
			return nil, err
		}
		list = append(list, omission{
			fmt.Sprintf("they have no id of 1 to %d bytes, no topic of 1 to 255 bytes, a key above 1,024 bytes, or lack a value that the mapping needs", ct.table.ID.MaxBytes),
			"correct or delete them",
			xslices.Map(ways, func(way query.Scan) string {
				return way.From + " AND NOT coalesce(" + strings.Join(valid, " AND ") + ", false)"
			}),
		})
	}
	if condition := ct.table.State.Processing(); condition != "" {
		list = append(list, omission{
			fmt.Sprintf("another relay has claimed them (%s is one of %q)", ct.table.State.Status.Name, ct.table.State.Values.Processing),
			"when that relay has stopped, set status.take_over: true; it may have sent some of them already", table(condition),
		})
	}
	if condition := ct.table.State.Unknown(); all && condition != "" {
		list = append(list, omission{
			fmt.Sprintf("their value in column %s is unknown to the mapping", ct.table.State.Status.Name),
			"add the value to status.pending or to status.ignore", table(condition),
		})
	}
	if condition := ct.table.State.Unreadable(); all && condition != "" {
		list = append(list, omission{
			fmt.Sprintf("column %s holds a text that does not say whether they were sent", ct.table.State.Mark.Name),
			"map the column as a status, which can name texts such as 'false'", table(condition),
		})
	}
	if c := ct.cursor; c != nil && (all || !c.Position.Computed) && c.Position.MayLack() {
		list = append(list, omission{
			fmt.Sprintf("column %s does not give their place in the order", c.Position.Column.Name), "correct them", table(c.Position.Lacking()),
		})
	}
	return list, nil
}

// countLeftOut adds the rows that are left out to a report.
func (ct *counter) countLeftOut(ctx context.Context, f *floor, report *driver.Report, all bool) error {
	list, err := ct.omissions(ctx, f, all)
	if err != nil {
		return err
	}
	var oldest time.Time
	for _, o := range list {
		t, err := ct.cachedTally(ctx, o)
		if err != nil {
			return err
		}
		report.Estimated = report.Estimated || t.incomplete
		if t.rows > 0 {
			report.LeftOutEvents += t.rows
			report.LeftOut = append(report.LeftOut, driver.LeftOut{Events: t.rows, Reason: o.reason, Hint: o.hint})
		}
		oldest = earlier(oldest, t.oldest)
	}
	if oldest.IsZero() {
		return nil
	}
	now, err := ct.pool.Now(ctx, ct.pool.DB)
	report.OldestLeftOutSeconds = max(now.Sub(oldest).Seconds(), time.Millisecond.Seconds()) // 0 would mean "unknown"
	return err
}

// earlier returns the earlier of the times that are not zero.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// cachedTally counts the rows of an omission. It gives up after [pool.OptionalTimeout] and reuses a slow
// result, so on a large table the number that "status" shows can be too low or out of date.
func (ct *counter) cachedTally(ctx context.Context, o omission) (tally, error) {
	l, began := ct.cache, time.Now()
	l.mu.Lock()
	last := l.slow[o.reason]
	l.mu.Unlock()
	if began.Before(last.until) {
		return last, nil
	}
	bounded, cancel := pool.WithOptionalTimeout(ctx)
	defer cancel()
	t, err := ct.tally(bounded, o.from)
	if err != nil && ctx.Err() == nil && errors.Is(bounded.Err(), context.DeadlineExceeded) {
		t, err = last, nil
		t.incomplete = true
	}
	if took := time.Since(began); err == nil && took > slowCount {
		t.until = time.Now().Add(countRest * took)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.slow == nil {
		l.slow = map[string]tally{}
	}
	l.slow[o.reason] = t
	return t, err
}

// tally counts the rows of some queries, each up to a bound.
func (ct *counter) tally(ctx context.Context, from []string) (t tally, err error) {
	for _, rows := range from {
		text := fmt.Sprintf("SELECT count(*), coalesce(min(nullif(created, '')), '') FROM (SELECT %s AS created%s LIMIT %d) o",
			ct.table.TimeText(ct.table.Mapping.CreatedAt), rows, reportRows)
		_, err := pool.Collect(ctx, ct.pool, text, nil, func(scan func(...any) error) (n int64, err error) {
			var created string
			err = scan(&n, &created)
			t.rows, t.incomplete, t.oldest = t.rows+n, t.incomplete || n == reportRows, earlier(t.oldest, ct.table.ParseCreated(created))
			return n, err
		})
		if err != nil {
			return t, err
		}
	}
	return t, nil
}

// Preview counts the rows of a table by what a relay would do with them.
type Preview struct {
	// Send are the rows that a relay would send, scheduled ones included.
	Send int64
	// Sent are the rows that count as sent, or that lie before Mapping.Start.
	Sent int64
	// Ignored are the rows that do not meet Config.Where, or whose status is one of
	// Status.Ignore and Status.Dead.
	Ignored int64
	// Processing are the rows that another relay has claimed and that are not taken over.
	Processing int64
	// LeftOut are the other unsent rows: their status is unknown to the mapping, or no
	// event can be made of them.
	LeftOut int64
	// Estimated says that a count stopped at its bound and is a lower bound.
	Estimated bool
	// Skips and Disorder say why [Store.Open] needs Mapping.AcceptSkips or Mapping.AcceptDisorder, or are empty.
	Skips, Disorder string
}

// Check refuses what [Store.Open] would refuse about the table and the mapping, apart from
// missing privileges and the risks in its result, and counts the rows. It only reads. It needs neither Config.Own nor
// Postrider's tables, and leaves Config.DB open.
func Check(ctx context.Context, c Config) (Preview, error) {
	d, err := dialect.Of(c.Dialect)
	if err != nil {
		return Preview{}, errclass.Misconfigured(err)
	}
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return Preview{}, err
	}
	s := newStore(c, d.Unmigrated())
	p, err := s.check(ctx)
	return p, s.pool.Wrap("check", err)
}

func (s *Store) check(ctx context.Context) (p Preview, err error) {
	t, err := s.d.Describe(ctx, s.pool.DB, s.cfg.Schema, s.cfg.Table)
	if err != nil {
		return p, err
	}
	sess, err := s.newSession(t, "")
	if err != nil {
		return p, err
	}
	if sent := s.cfg.Mapping.Sent; sent.As == SentDelete || sent.Prune == PruneRows {
		if err := sess.pruner.CheckCascade(ctx, s.pool.DB); err != nil {
			return p, err
		}
	}
	p.Skips, p.Disorder = sess.riskOfSkips(), sess.riskOfDisorder()
	unsent, sent := sess.table.State.Pending(), sess.table.State.Delivered()
	if unreadable := sess.table.State.Unreadable(); unreadable != "" {
		sent += " AND NOT (" + unreadable + ")"
	}
	if sess.cursor != nil {
		start, err := sess.cursor.FindStart(ctx, s.pool.DB)
		if err != nil {
			return p, err
		}
		unsent = sess.cursor.Position.Above(start)
		sent = "NOT (" + unsent + ")"
	}
	// Reading no row refuses a value that a column's type does not have.
	if _, err := s.pool.DB.ExecContext(ctx, "SELECT "+sess.reader.Columns("''",
		query.Projection{MaxBytes: query.InlineBytes})+" FROM "+sess.table.Name+" t WHERE "+sess.table.State.Ended()+" AND 1 = 0"); err != nil {
		return p, err
	}
	valid := "coalesce(" + strings.Join(append(sess.table.Valid(), "1 = 1"), " AND ") + ", false)"
	var counts []previewCount
	add := func(into *int64, condition string) {
		if condition != "" {
			counts = append(counts, previewCount{into, condition})
		}
	}
	add(&p.Send, unsent+sess.table.AndWhere()+" AND "+valid)
	add(&p.LeftOut, unsent+sess.table.AndWhere()+" AND NOT "+valid)
	add(&p.Sent, sent+sess.table.AndWhere())
	if claimed := sess.table.State.Processing(); claimed != "" {
		add(&p.Processing, claimed+sess.table.AndWhere())
	}
	if unknown := sess.table.State.Unknown(); unknown != "" {
		add(&p.LeftOut, unknown+sess.table.AndWhere())
	}
	if unreadable := sess.table.State.Unreadable(); unreadable != "" {
		add(&p.LeftOut, unreadable+sess.table.AndWhere())
	}
	if status := s.cfg.Mapping.Status; status.Dead != "" {
		add(&p.Ignored, sess.table.State.Has(append([]string{status.Dead}, status.Ignore...)...)+" AND NOT coalesce("+sent+", false)"+sess.table.AndWhere())
	} else if status.Ignore != nil {
		add(&p.Ignored, sess.table.State.Has(status.Ignore...)+" AND NOT coalesce("+sent+", false)"+sess.table.AndWhere())
	}
	if s.cfg.Where != "" {
		add(&p.Ignored, "NOT coalesce(1 = 1"+sess.table.AndWhere()+", false)")
	}
	for _, c := range counts {
		n, complete, err := sess.counter.countUpTo(ctx, c.condition)
		if err != nil {
			return p, err
		}
		*c.into += n
		p.Estimated = p.Estimated || !complete
	}
	return p, nil
}

type previewCount struct {
	into      *int64
	condition string
}

// previewRows bounds each count of a preview.
const previewRows = 1_000_000

// countUpTo counts rows within previewRows and OptionalTimeout.
func (ct *counter) countUpTo(ctx context.Context, condition string) (n int64, complete bool, err error) {
	bounded, cancel := context.WithTimeout(ctx, pool.OptionalTimeout)
	defer cancel()
	counts, err := pool.Collect(bounded, ct.pool, fmt.Sprintf("SELECT count(*) FROM (SELECT 1 FROM %s t WHERE %s LIMIT %d) o",
		ct.table.Name, condition, previewRows), nil, sqldialect.Value[int64])
	switch {
	case err == nil:
		return counts[0], counts[0] < previewRows, nil
	case ctx.Err() == nil && bounded.Err() != nil:
		return 0, false, nil
	}
	return 0, false, err
}
