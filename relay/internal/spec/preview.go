package spec

import "github.com/postrider/postrider/relay/driver"

type PreviewOptions struct {
	Limit   int
	Content bool
}

type Preview struct {
	Database       string
	Messages       []PreviewMessage
	Report         *driver.Report
	Findings       []driver.Finding
	SchemaTroubles []driver.SchemaTrouble
	Err            error
}

type Outcome string

const (
	OutcomeSend    Outcome = "send"     // the message is handed to the broker, which may still reject it
	OutcomeRefused Outcome = "refused"  // the route cannot make a message of the event
	OutcomeNoRoute Outcome = "no_route" // no route takes the topic
	OutcomePaused  Outcome = "paused"   // the topic or the destination is paused
	OutcomeBehind  Outcome = "behind"   // an earlier event of the key is not sent
	OutcomeDrop    Outcome = "drop"     // the route or branch settles the event without sending it
)

type PreviewMessage struct {
	Identity    string            `json:"event_id"`
	Topic       string            `json:"topic"`
	Branch      string            `json:"branch,omitempty"`
	Key         string            `json:"key"`
	Type        string            `json:"type"`
	Outcome     Outcome           `json:"outcome"`
	Reason      string            `json:"reason,omitempty"`
	Broker      string            `json:"broker,omitempty"`
	Format      string            `json:"format,omitempty"`
	Destination string            `json:"destination,omitempty"`
	ContentType string            `json:"content_type,omitempty"`
	Headers     map[string]string `json:"headers,omitempty"`
	Bytes       int               `json:"bytes"`
	Tombstone   bool              `json:"tombstone,omitempty"`
	Payload     []byte            `json:"payload_base64,omitempty"`
}
