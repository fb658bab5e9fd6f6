package relay

import (
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
)

// Locator is documented in package [driver].
type Locator = driver.Locator

// Site is documented in package [driver].
type Site = driver.Site

// ErrOtherSite is reported by a [Locator] for an event that it did not send, because its
// connections do not reach the server of [WithSite].
var ErrOtherSite = driver.ErrOtherSite

// Archiver is documented in package [driver].
type Archiver = driver.Archiver

// Archive is documented in package [driver].
type Archive = driver.Archive

// RecallQuery is documented in package [driver].
type RecallQuery = driver.RecallQuery

// Broker is documented in package [driver].
type Broker = driver.Broker

// Destinationer is documented in package [driver].
type Destinationer = driver.Destinationer

// Mixer is documented in package [driver].
type Mixer = driver.Mixer

// Queuer is documented in package [driver].
type Queuer = driver.Queuer

// Addresser is documented in package [driver].
type Addresser = driver.Addresser

// TopicAddresser is documented in package [driver].
type TopicAddresser = driver.TopicAddresser

// Checker is documented in package [driver].
type Checker = driver.Checker

// Finding is documented in package [driver].
type Finding = driver.Finding

// DestinationChecker is documented in package [driver].
type DestinationChecker = driver.DestinationChecker

// Sizer is documented in package [driver].
type Sizer = driver.Sizer

// Event is documented in package [driver].
type Event = driver.Event

// Follower is documented in package [driver].
type Follower = driver.Follower

// Switchover is documented in package [driver].
type Switchover = driver.Switchover

// Histogram is documented in package [driver].
type Histogram = driver.Histogram

// HistogramSnapshot is documented in package [driver].
type HistogramSnapshot = driver.HistogramSnapshot

// LaneOf returns the lane of an event: the first byte of SHA-256 of the key's
// UTF-8 bytes, or of the event id's 16 bytes where the key is empty. Frozen for
// ever: relays of different versions and the stores' SQL agree on it.
func LaneOf(key string, id outbox.ID) uint8 { return driver.LaneOf(key, id) }

// Lanes is documented in package [driver].
type Lanes = driver.Lanes

// AllLanes is the set of all 256 lanes.
var AllLanes = driver.AllLanes

// Leaser is documented in package [driver].
type Leaser = driver.Leaser

// Attender is documented in package [driver].
type Attender = driver.Attender

// LaneRestorer is documented in package [driver].
type LaneRestorer = driver.LaneRestorer

// Fence is documented in package [driver].
type Fence = driver.Fence

// Member is documented in package [driver].
type Member = driver.Member

// Limits is documented in package [driver].
type Limits = driver.Limits

// Report is documented in package [driver].
type Report = driver.Report

// LeftOut is documented in package [driver].
type LeftOut = driver.LeftOut

// TopicReport is documented in package [driver].
type TopicReport = driver.TopicReport

// MultiSchema is documented in package [driver].
type MultiSchema = driver.MultiSchema

// SchemaTrouble is documented in package [driver].
type SchemaTrouble = driver.SchemaTrouble

// Serializer is documented in package [driver].
type Serializer = driver.Serializer

// Splitter is documented in package [driver].
type Splitter = driver.Splitter

// Split is documented in package [driver].
type Split = driver.Split

// SplitRow is documented in package [driver].
type SplitRow = driver.SplitRow

var (
	ErrOtherBranches = driver.ErrOtherBranches
	ErrBehindRefused = driver.ErrBehindRefused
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

// Store is documented in package [driver].
type Store = driver.Store

// RowID is documented in package [driver].
type RowID = driver.RowID

// IntID makes a RowID of an integer key.
func IntID(id int64) RowID { return driver.IntID(id) }

// Ref is documented in package [driver].
type Ref = driver.Ref

// Key is documented in package [driver].
type Key = driver.Key

// Row is documented in package [driver].
type Row = driver.Row

// Held is documented in package [driver].
type Held = driver.Held

const (
	HeldRetry   = driver.HeldRetry
	HeldBlocked = driver.HeldBlocked
	HeldBehind  = driver.HeldBehind
)

// Server is documented in package [driver].
type Server = driver.Server

// FetchQuery is documented in package [driver].
type FetchQuery = driver.FetchQuery

// Fetched is documented in package [driver].
type Fetched = driver.Fetched

// Control is documented in package [driver].
type Control = driver.Control

// KeyRead is documented in package [driver].
type KeyRead = driver.KeyRead

// Settlement is documented in package [driver].
type Settlement = driver.Settlement

// Mark is documented in package [driver].
type Mark = driver.Mark

// Death is documented in package [driver].
type Death = driver.Death

// Settled is documented in package [driver].
type Settled = driver.Settled

// Kept is documented in package [driver].
type Kept = driver.Kept

// Waker is documented in package [driver].
type Waker = driver.Waker

// Floorer is documented in package [driver].
type Floorer = driver.Floorer

// FloorQuery is documented in package [driver].
type FloorQuery = driver.FloorQuery

// Pinger is documented in package [driver].
type Pinger = driver.Pinger

// Claimer is documented in package [driver].
type Claimer = driver.Claimer

// Pauser is documented in package [driver].
type Pauser = driver.Pauser

// Reporter is documented in package [driver].
type Reporter = driver.Reporter

// Resolver is documented in package [driver].
type Resolver = driver.Resolver

// Prober is documented in package [driver].
type Prober = driver.Prober

// Tailer is documented in package [driver].
type Tailer = driver.Tailer

// DefaultTailer is documented in package [driver].
type DefaultTailer = driver.DefaultTailer

// Tail is documented in package [driver].
type Tail = driver.Tail

// Stream is documented in package [driver].
type Stream = driver.Stream

// Tailed is documented in package [driver].
type Tailed = driver.Tailed
