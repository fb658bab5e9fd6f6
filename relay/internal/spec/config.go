package spec

import (
	"log/slog"
	"time"

	"github.com/postrider/postrider/relay/driver"
)

type Config struct {
	Databases      []Database
	Brokers        map[string]driver.Broker
	Routes         []Route
	Targets        map[string]Target
	Lease          time.Duration
	PublishTimeout time.Duration
	DrainTimeout   time.Duration
	Memory         int64
	Active         int
	MaxRate        int
	Host, Version  string
	Logger         *slog.Logger
	PlainKeys      bool
	Trace          func(events []driver.Event, results []error, began time.Time)
	Opened         func(database string, err error)
}

type Database struct {
	Name          string
	Store         driver.Store
	Claim         string
	Read          string
	PollInterval  time.Duration
	Linger        time.Duration
	SweepInterval time.Duration
	Batch         int
	WhenFull      string
	OnError       string
	DiskBudget    int64
}

const NoLinger time.Duration = -1

const (
	ReadPoll        = "poll"
	ReadTail        = "tail"
	ReadAuto        = "auto"
	ClaimLanes      = "lanes"
	ClaimCompeting  = "competing"
	WhenFullAgain   = "again"
	WhenFullWait    = "wait"
	OnErrorStop     = "stop"
	OnErrorContinue = "continue"
)

type Route struct {
	Topic       string
	Database    string
	Schema      string
	Broker      string
	Destination string
	Format      string
	Source      string
	Headers     map[string]string
	OnFailure   string
	MaxAttempts int
	Retry       Retry
	ExpireAfter time.Duration
	Resolve     string
	Serializer  driver.Serializer
	Branches    []Branch
	Drop        bool
	Formerly    []string
}

const (
	OnFailureBlock      = "block"
	OnFailureDeadLetter = "dead_letter"
)

type Retry struct {
	First   time.Duration
	Factor  float64
	Longest time.Duration
}

type Target struct {
	Kind    string
	Path    string
	Handler string
}
