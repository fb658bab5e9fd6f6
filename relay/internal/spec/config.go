// Package spec has the engine's copies of the public types of package relay, which documents them.
// The engine cannot import relay. Add a field to both copies: a test in relay compares them.
package spec

import (
	"log/slog"
	"time"

	"github.com/postrider/postrider/relay/driver"
)

// Config is a copy of relay.Config.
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

// Database is a copy of relay.Database.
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

// NoLinger is relay.NoLinger.
const NoLinger time.Duration = -1

// These have the values of their namesakes in package relay.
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

// Route is a copy of relay.Route.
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
	MaxCrashes  int
	Retry       Retry
	ExpireAfter time.Duration
	Resolve     string
	Serializer  driver.Serializer
	Branches    []Branch
	Drop        bool
	Formerly    []string
}

// These have the values of their namesakes in package relay.
const (
	OnFailureBlock      = "block"
	OnFailureDeadLetter = "dead_letter"
)

// Retry is a copy of relay.Retry.
type Retry struct {
	First   time.Duration
	Factor  float64
	Longest time.Duration
}

// Target is a copy of relay.Target.
type Target struct {
	Kind    string
	Path    string
	Handler string
}

// Branch is a copy of relay.Branch.
type Branch struct {
	Name        string
	Type        string
	WhenHeaders map[string]string
	Retired     bool
	Route
}
