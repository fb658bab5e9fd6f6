package spec

import "github.com/postrider/postrider/relay/driver"

// PreviewOptions is a copy of relay.PreviewOptions.
type PreviewOptions struct {
	Limit   int
	Content bool
}

// Preview is a copy of relay.Preview.
type Preview struct {
	Database       string
	Messages       []PreviewMessage
	Report         *driver.Report
	Findings       []driver.Finding
	SchemaTroubles []driver.SchemaTrouble
	Err            error
}

// Outcome is a copy of relay.Outcome.
type Outcome string

// These have the values of their namesakes in package relay.
const (
	OutcomeSend    Outcome = "send"     // the message is handed to the broker, which may still reject it
	OutcomeRefused Outcome = "refused"  // the route cannot make a message of the event
	OutcomeNoRoute Outcome = "no_route" // no route takes the topic
	OutcomePaused  Outcome = "paused"   // the topic or the destination is paused
	OutcomeBehind  Outcome = "behind"   // an earlier event of the key is not sent
	OutcomeDrop    Outcome = "drop"     // the route or branch settles the event without sending it
)

// PreviewMessage is a copy of relay.PreviewMessage.
type PreviewMessage struct {
	Identity    string
	Topic       string
	Branch      string
	Key         string
	Type        string
	Outcome     Outcome
	Reason      string
	Broker      string
	Format      string
	Destination string
	ContentType string
	Headers     map[string]string
	Bytes       int
	Tombstone   bool
	Payload     []byte
}
