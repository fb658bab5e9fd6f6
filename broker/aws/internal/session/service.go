package session

import (
	"errors"
	"fmt"
	"slices"

	"github.com/postrider/postrider/broker/aws"
)

// Service describes an AWS service for errors and their hints.
type Service struct {
	// Name is the scheme of its URLs, and Target the kind of its destinations.
	Name, Target string
	// Actions are the IAM actions that publishing needs.
	Actions string
	// SizeSetting is the destination's setting that limits the size of a message, if any.
	SizeSetting string
	// Options are those that it supports, among the options that some service lacks.
	Options []string
}

// The services.
var (
	SQS = Service{
		Name: "sqs", Target: "queue", Actions: "sqs:SendMessage and sqs:GetQueueUrl",
		SizeSetting: "MaximumMessageSize", Options: []string{"fifo", "attributes"},
	}
	SNS = Service{
		Name: "sns", Target: "topic", Actions: "sns:Publish",
		SizeSetting: "MaximumMessageSize", Options: []string{"fifo", "attributes"},
	}
	Kinesis = Service{
		Name: "kinesis", Target: "stream", Actions: "kinesis:PutRecords",
		SizeSetting: "MaxRecordSizeInKiB", Options: []string{"payload_only"},
	}
	EventBridge = Service{
		Name: "eventbridge", Target: "event bus", Actions: "events:PutEvents and events:DescribeEventBus",
		Options: []string{"payload_only", "source"},
	}
)

// Configure is [aws.Config.WithDefaults], and also refuses the options of other services.
func (s Service) Configure(cfg aws.Config, maxBytes int) (aws.Config, error) {
	cfg, err := cfg.WithDefaults(maxBytes)
	refuse := func(option string, set bool) {
		if set && !slices.Contains(s.Options, option) {
			err = errors.Join(err, fmt.Errorf("aws broker: %s: not an option of %s, so remove it", option, s.Name))
		}
	}
	refuse("fifo", cfg.FIFO)
	refuse("attributes", len(cfg.Attributes) > 0)
	refuse("payload_only", cfg.PayloadOnly)
	refuse("source", cfg.Source != "")
	return cfg, err
}
