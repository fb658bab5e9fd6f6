package spec

import (
	"time"

	"github.com/postrider/postrider/relay/driver"
)

type Status struct {
	Databases    []DatabaseStatus `json:"databases"`
	Brokers      []BrokerStatus   `json:"brokers,omitempty"`
	MaxRate      int              `json:"max_rate,omitempty"`
	ReloadFailed bool             `json:"reload_failed,omitempty"`
}

type DatabaseStatus struct {
	Name              string         `json:"name"`
	Server            string         `json:"server"`
	Report            *driver.Report `json:"report,omitempty"`
	Error             string         `json:"error,omitempty"`
	Wakeup            string         `json:"wakeup"`
	Read              string         `json:"read"`
	Tailing           bool           `json:"tailing"`
	TailFallback      string         `json:"tail_fallback,omitempty"`
	Reached           bool           `json:"reached"`
	Added             time.Time      `json:"added,omitzero"`
	DiskBytes         int64          `json:"disk_bytes,omitempty"`
	DiskBudgetBytes   int64          `json:"disk_budget_bytes,omitempty"`
	Housekeeping      []string       `json:"housekeeping,omitempty"`
	UnownedLanes      int            `json:"unowned_lanes,omitempty"`
	ConflictingRelays int            `json:"conflicting_relays,omitempty"`
	OldServerEvents   int64          `json:"old_server_events,omitempty"`
	InboxGaps         int            `json:"inbox_gaps,omitempty"`
	Capture           *CaptureStatus `json:"capture,omitempty"`

	Instance       string                 `json:"instance,omitempty"`
	Lanes          int                    `json:"lanes"`
	Relays         []driver.Member        `json:"relays,omitempty"`
	InMemory       int                    `json:"in_memory_events"`
	MemoryBytes    int64                  `json:"memory_bytes"`
	Destinations   []DestinationStatus    `json:"destinations,omitempty"`
	NoRoute        []string               `json:"no_route,omitempty"`
	Paused         []string               `json:"paused,omitempty"`
	BranchWaits    []BranchWait           `json:"branch_waits,omitempty"`
	Failing        []FailingDestination   `json:"failing_destinations,omitempty"`
	SchemaTroubles []driver.SchemaTrouble `json:"schema_troubles,omitempty"`

	Counts     Counts      `json:"counts"`
	Delivered  []TypeCount `json:"delivered,omitempty"`
	Dropped    []DropCount `json:"dropped,omitempty"`
	LastSettle time.Time   `json:"last_settle"`
	LastFetch  time.Time   `json:"last_fetch"`
	DueSince   time.Time   `json:"due_since"`

	PublishSeconds, FetchSeconds, SettleSeconds, CommitToAckSeconds driver.HistogramSnapshot `json:"-"`
}

type CaptureStatus struct {
	Uncaptured int              `json:"uncaptured_tables"`
	Missed     int              `json:"missed_tables"`
	Misfits    int              `json:"misfits"`
	Unchecked  string           `json:"unchecked,omitempty"`
	Failed     bool             `json:"failed,omitempty"`
	Losses     []driver.Finding `json:"-"`
}

type DestinationStatus struct {
	Broker   string        `json:"broker"`
	Name     string        `json:"name"`
	Branch   string        `json:"branch,omitempty"`
	State    string        `json:"state"` // paused or probing
	Since    time.Time     `json:"since"`
	Retry    time.Duration `json:"retry_in"`
	Failures int           `json:"failures"`
	Cause    string        `json:"cause"`
	Asked    bool          `json:"asked,omitempty"`
}

type FailingDestination struct {
	Broker   string `json:"broker"`
	Name     string `json:"name"`
	Branch   string `json:"branch,omitempty"`
	Events   int    `json:"events"`
	Failed   int    `json:"failed"`
	AtFault  int    `json:"at_fault"`
	Crashing int    `json:"crashing"`
	Cause    string `json:"cause"`
}

type Counts struct {
	Delivered   int64 `json:"delivered"`
	Attempts    int64 `json:"attempts"`
	Failed      int64 `json:"failed"`
	Dead        int64 `json:"dead"`
	Held        int64 `json:"held"`
	Missed      int64 `json:"missed"`
	Fetches     int64 `json:"fetches"`
	Settles     int64 `json:"settles"`
	Wakeups     int64 `json:"wakeups"`
	Tailed      int64 `json:"tailed"`
	TailStarts  int64 `json:"tail_starts"`
	Kept        int64 `json:"kept"`
	LanesMoved  int64 `json:"lanes_moved"`
	LeaseLosses int64 `json:"lease_losses"`
	HistoryLost int64 `json:"history_lost"`
	Dropped     int64 `json:"dropped,omitempty"`
	Split       int64 `json:"split,omitempty"`
}

type TypeCount struct {
	Topic  string `json:"topic"`
	Branch string `json:"branch,omitempty"`
	Type   string `json:"type"`
	Count  int64  `json:"count"`
}

const OtherTypes = "other"

type BrokerStatus struct {
	Name    string `json:"name"`
	Reached bool   `json:"reached"`
	Error   string `json:"error,omitempty"`
	Hint    string `json:"hint,omitempty"`
}

type DrainReport struct {
	Delivered, Dead int64
	Dropped         int64
	Left            []Leftover
}

type Leftover struct{ Database, What, Why string }

type DropCount struct {
	Topic  string `json:"topic"`
	Branch string `json:"branch,omitempty"`
	Count  int64  `json:"count"`
}

type BranchWait struct {
	Topic      string `json:"topic"`
	Branch     string `json:"branch,omitempty"`
	NoRoute    bool   `json:"no_route,omitempty"`
	HoldsTopic bool   `json:"holds_topic,omitempty"`
	Problem    string `json:"problem"`
	Hint       string `json:"hint,omitempty"`
}
