package session

// Service describes an AWS service for errors and their hints.
type Service struct {
	// Name is the scheme of its URLs, and Target the kind of its destinations.
	Name, Target string
	// Actions are the IAM actions that publishing needs.
	Actions string
	// SizeSetting is the destination's setting that limits the size of a message, if any.
	SizeSetting string
}

// The services.
var (
	SQS = Service{Name: "sqs", Target: "queue", Actions: "sqs:SendMessage and sqs:GetQueueUrl", SizeSetting: "MaximumMessageSize"}
	SNS = Service{Name: "sns", Target: "topic", Actions: "sns:Publish", SizeSetting: "MaximumMessageSize"}
)
