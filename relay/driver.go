package relay

import (
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
)

// The types that a broker adapter implements and exchanges. Package [driver] documents them.
//
//nolint:revive // one comment serves all aliases
type (
	Addresser          = driver.Addresser
	Broker             = driver.Broker
	Checker            = driver.Checker
	DestinationChecker = driver.DestinationChecker
	Destinationer      = driver.Destinationer
	Event              = driver.Event
	Finding            = driver.Finding
	Follower           = driver.Follower
	Locator            = driver.Locator
	Mixer              = driver.Mixer
	Queuer             = driver.Queuer
	Serializer         = driver.Serializer
	Site               = driver.Site
	Switchover         = driver.Switchover
	TopicAddresser     = driver.TopicAddresser
)

// The types that a store implements and exchanges. Package [driver] documents them.
//
//nolint:revive // one comment serves all aliases
type (
	Archive           = driver.Archive
	Archiver          = driver.Archiver
	Attender          = driver.Attender
	Claimer           = driver.Claimer
	Control           = driver.Control
	Death             = driver.Death
	DefaultTailer     = driver.DefaultTailer
	Fence             = driver.Fence
	FetchQuery        = driver.FetchQuery
	Fetched           = driver.Fetched
	FloorQuery        = driver.FloorQuery
	Floorer           = driver.Floorer
	Held              = driver.Held
	Histogram         = driver.Histogram
	HistogramSnapshot = driver.HistogramSnapshot
	Kept              = driver.Kept
	Key               = driver.Key
	KeyRead           = driver.KeyRead
	LaneRestorer      = driver.LaneRestorer
	Lanes             = driver.Lanes
	Leaser            = driver.Leaser
	LeftOut           = driver.LeftOut
	Limits            = driver.Limits
	Mark              = driver.Mark
	Member            = driver.Member
	MultiSchema       = driver.MultiSchema
	Pauser            = driver.Pauser
	Pinger            = driver.Pinger
	Prober            = driver.Prober
	RecallQuery       = driver.RecallQuery
	Ref               = driver.Ref
	Report            = driver.Report
	Reporter          = driver.Reporter
	Resolver          = driver.Resolver
	Row               = driver.Row
	RowID             = driver.RowID
	SchemaTrouble     = driver.SchemaTrouble
	Server            = driver.Server
	Settled           = driver.Settled
	Settlement        = driver.Settlement
	Sizer             = driver.Sizer
	Split             = driver.Split
	SplitRow          = driver.SplitRow
	Splitter          = driver.Splitter
	Store             = driver.Store
	Stream            = driver.Stream
	Tail              = driver.Tail
	Tailed            = driver.Tailed
	Tailer            = driver.Tailer
	TopicReport       = driver.TopicReport
	Waker             = driver.Waker
)

// ErrOtherSite is reported by a [Locator] for an event that it did not send, because its
// connections do not reach the server of [WithSite].
var ErrOtherSite = driver.ErrOtherSite

// LaneOf returns the lane of an event: the first byte of SHA-256 of the key's
// UTF-8 bytes, or of the event id's 16 bytes where the key is empty. Frozen for
// ever: relays of different versions and the stores' SQL agree on it.
func LaneOf(key string, id outbox.ID) uint8 { return driver.LaneOf(key, id) }

// AllLanes is the set of all 256 lanes.
var AllLanes = driver.AllLanes

// The errors of a [Splitter].
var (
	// ErrOtherBranches says that the record of a topic names other branches.
	ErrOtherBranches = driver.ErrOtherBranches
	// ErrBehindRefused says that an earlier row of the key was refused.
	ErrBehindRefused = driver.ErrBehindRefused
	// ErrBehindEarlier says that the table has an earlier row of the key.
	ErrBehindEarlier = driver.ErrBehindEarlier
)

// The controls that concern branches.
const (
	ControlBranches = driver.ControlBranches
	ControlBranch   = driver.ControlBranch
	GuardAuthor     = driver.GuardAuthor
)

// DroppedNote is the last_error that the history has for a row of [Settlement].Dropped.
const DroppedNote = driver.DroppedNote

// BranchRecord returns the control that records the branches of a topic.
func BranchRecord(topic string, branches []string) Control {
	return driver.BranchRecord(topic, branches)
}

// BranchGuards returns the pauses that an earlier release stores for a topic and its copies, to keep
// releases without branches from them. A store need not write them, and relays ignore them.
func BranchGuards(topic string, branches []string) []Control {
	return driver.BranchGuards(topic, branches)
}

// IntID makes a RowID of an integer key.
func IntID(id int64) RowID { return driver.IntID(id) }

// The values of [Held].
const (
	HeldRetry   = driver.HeldRetry
	HeldBlocked = driver.HeldBlocked
	HeldBehind  = driver.HeldBehind
)
