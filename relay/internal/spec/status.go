package spec

import (
	"time"

	"github.com/postrider/postrider/relay/driver"
)

// Status is a copy of relay.Status.
type Status struct {
	Databases    []DatabaseStatus
	Brokers      []BrokerStatus
	MaxRate      int
	ReloadFailed bool
}

// DatabaseStatus is a copy of relay.DatabaseStatus.
type DatabaseStatus struct {
	Name              string
	Server            string
	Report            *driver.Report
	Error             string
	Wakeup            string
	Read              string
	Tailing           bool
	TailFallback      string
	Reached           bool
	Added             time.Time
	DiskBytes         int64
	DiskBudgetBytes   int64
	Housekeeping      []string
	UnownedLanes      int
	ConflictingRelays int
	OldServerEvents   int64
	InboxGaps         int
	Capture           *CaptureStatus

	Instance       string
	Lanes          int
	Relays         []driver.Member
	InMemory       int
	MemoryBytes    int64
	Destinations   []DestinationStatus
	NoRoute        []string
	Paused         []string
	BranchWaits    []BranchWait
	Failing        []FailingDestination
	SchemaTroubles []driver.SchemaTrouble

	Counts     Counts
	Delivered  []TypeCount
	Dropped    []DropCount
	LastSettle time.Time
	LastFetch  time.Time
	DueSince   time.Time

	PublishSeconds, FetchSeconds, SettleSeconds, CommitToAckSeconds driver.HistogramSnapshot
}

// CaptureStatus is a copy of relay.CaptureStatus.
type CaptureStatus struct {
	Uncaptured int
	Missed     int
	Misfits    int
	Unchecked  string
	Failed     bool
	Losses     []driver.Finding
}

// DestinationStatus is a copy of relay.DestinationStatus.
type DestinationStatus struct {
	Broker   string
	Name     string
	Branch   string
	State    string // paused or probing
	Since    time.Time
	Retry    time.Duration
	Failures int
	Cause    string
	Asked    bool
	Customer bool
	Unserved bool
}

// FailingDestination is a copy of relay.FailingDestination.
type FailingDestination struct {
	Broker   string
	Name     string
	Branch   string
	Events   int
	Failed   int
	AtFault  int
	Crashing int
	Cause    string
}

// Counts is a copy of relay.Counts.
type Counts struct {
	Delivered   int64
	Attempts    int64
	Failed      int64
	Dead        int64
	Held        int64
	Missed      int64
	Fetches     int64
	Settles     int64
	Wakeups     int64
	Tailed      int64
	TailStarts  int64
	Kept        int64
	LanesMoved  int64
	LeaseLosses int64
	HistoryLost int64
	Dropped     int64
	Split       int64
	Unsendable  int64
}

// TypeCount is a copy of relay.TypeCount.
type TypeCount struct {
	Topic  string
	Branch string
	Type   string
	Count  int64
}

// OtherTypes is relay.OtherTypes.
const OtherTypes = "other"

// BrokerStatus is a copy of relay.BrokerStatus.
type BrokerStatus struct {
	Name    string
	Reached bool
	Error   string
	Hint    string
}

// DrainReport is a copy of relay.DrainReport.
type DrainReport struct {
	Delivered, Dead int64
	Dropped         int64
	Left            []Leftover
}

// Leftover is a copy of relay.Leftover.
type Leftover struct{ Database, What, Why string }

// DropCount is a copy of relay.DropCount.
type DropCount struct {
	Topic  string
	Branch string
	Count  int64
}

// BranchWait is a copy of relay.BranchWait.
type BranchWait struct {
	Topic      string
	Branch     string
	NoRoute    bool
	HoldsTopic bool
	Problem    string
	Hint       string
}
