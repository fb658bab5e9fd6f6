package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/conn/fileurl"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/retention"
)

// History says how much of a delivered event is kept.
type History string

const (
	// HistoryFull keeps the whole event: it can be replayed.
	HistoryFull History = "full"
	// HistoryHead leaves payload and headers out: such an event cannot be
	// replayed.
	HistoryHead History = "head"
)

// NoRetention as Config.Retention keeps no history: delivered rows are deleted.
const NoRetention time.Duration = -1

// Config says where the outbox is and how it is kept. Either URL or DB is required.
type Config struct {
	// URL is "sqlite:FILE" or the file's name alone. The name is taken as it
	// is: no options, no percent-encoding. The file must exist.
	URL string
	// DB is the application's own pool of connections to the file, used instead
	// of URL. It is required if the application opens the file with another
	// library than modernc.org/sqlite, such as mattn/go-sqlite3: two SQLite
	// libraries in one process corrupt a file that both have open. Close does
	// not close it.
	DB *sql.DB
	// Names are the names of the tables. Default table and prefix outbox; the
	// schema can only be main.
	Names outbox.Names
	// Retention is how long delivered rows are kept in the history, at least
	// 1 s. Default 24h; NoRetention keeps none.
	Retention time.Duration
	// History is what is kept of a delivered row. Default HistoryFull.
	History History
	// DeadRetention is how long dead letters are kept. Default 0: for ever.
	DeadRetention time.Duration
	// DurableSettle waits for the disk when delivered rows are settled. Without
	// it a power cut can bring back the rows settled since the last checkpoint,
	// and they are published again. Held rows and dead letters always survive.
	// Default false.
	DurableSettle bool
	// BusyTimeout is how long a statement waits for another process's write
	// lock before it is tried anew. Default 5s.
	BusyTimeout time.Duration
	// PublishTimeout bounds the publish function of Compete. Its lease on the
	// rows is twice that. Default 5s.
	PublishTimeout time.Duration
	// MaxBackoff is the longest wait the relay gives a retry: a retry_at further
	// ahead was written by a clock that has since been set back, and counts as
	// due. Default storeapi.LongestWait, which stands for the relay's own
	// storeapi.Limits.LongestWait. It is never less than twice the lease of Compete.
	MaxBackoff time.Duration
	// GoneAfter is how long a relay's beat must stand still
	// before its lease row is removed as a leftover. It is not the
	// lease: relays evict each other long before. Default 1m.
	GoneAfter time.Duration
	// WakeInterval is how often the bell looks for new rows while the relay
	// waits and inserts are frequent; when they are rare it looks up to five
	// times less often. A shorter one lowers latency and costs processor time.
	// Not used where Linux tells of writes to the file. Default 5ms.
	WakeInterval time.Duration
}

func (c Config) withDefaults() Config {
	c.Names = c.Names.WithDefaults(outbox.SQLite)
	c.Retention = cmp.Or(c.Retention, 24*time.Hour)
	c.History = cmp.Or(c.History, HistoryFull)
	c.BusyTimeout = cmp.Or(c.BusyTimeout, 5*time.Second)
	c.PublishTimeout = cmp.Or(c.PublishTimeout, 5*time.Second)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, storeapi.LongestWait)
	c.GoneAfter = cmp.Or(c.GoneAfter, time.Minute)
	c.WakeInterval = cmp.Or(c.WakeInterval, 5*time.Millisecond)
	return c
}

func (c Config) validate() error {
	var errs []error
	file := c.file()
	switch {
	case c.DB != nil && c.URL != "":
		errs = append(errs, errors.New("url and DB are both set: want one of them"))
	case c.DB != nil:
	case file == "":
		errs = append(errs, errors.New(`url: empty: want "sqlite:FILE"`))
	case file == ":memory:":
		errs = append(errs, errors.New("url: a database in memory cannot be shared with a relay: want a file"))
	case strings.ContainsRune(file, 0):
		errs = append(errs, errors.New("url: NUL in the file's name"))
	}
	if c.Names.Schema != "main" {
		errs = append(errs, fmt.Errorf("schema: SQLite has only main, not %q", c.Names.Schema))
	}
	errs = append(errs, retention.Validate(c.Retention, string(c.History))...)
	errs = append(errs,
		limits.NotNegative("dead_retention", c.DeadRetention),
		limits.NotNegative("busy_timeout", c.BusyTimeout),
		limits.NotNegative("publish_timeout", c.PublishTimeout),
		limits.NotNegative("max_backoff", c.MaxBackoff),
		limits.NotNegative("gone_after", c.GoneAfter),
		limits.NotNegative("wake_interval", c.WakeInterval),
	)
	return errclass.Misconfigured(errors.Join(errs...))
}

// file is the name of the database file: "sqlite:FILE" and "sqlite:///FILE"
// without what stands before it.
func (c Config) file() string {
	name, isURL := strings.CutPrefix(c.URL, "sqlite:")
	if isURL {
		name = fileurl.Path(name)
	}
	return name
}

// far returns the time beyond which a retry counts as due, because neither a back-off nor
// the lease of a claim reaches so far.
func (c Config) far(ctx context.Context, ms int64) int64 {
	return ms + max(limits.LongestWait(ctx, c.MaxBackoff), 4*c.PublishTimeout).Milliseconds()
}
