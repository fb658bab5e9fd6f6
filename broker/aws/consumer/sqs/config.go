package sqs

import (
	"cmp"
	"errors"
	"time"

	"github.com/postrider/postrider/broker/aws"
)

// Config says what to receive. Queue is required; the zero value of each other field is
// its default.
type Config struct {
	// AWS is how to reach SQS. FIFO, Attributes, MaxBytes and Requests are for brokers.
	AWS aws.Config
	// Queue is the queue's name or its URL. The client makes none.
	Queue string
	// Visibility is after what time SQS gives a message to somebody else unless that is
	// extended: how long keys stand still after a kill. Whole seconds. Default 30s.
	Visibility time.Duration
	// DeliveryLimitLifted says that no redrive policy will take a healthy message. Otherwise the client
	// refuses a policy with a maxReceiveCount below 100. Default false.
	DeliveryLimitLifted bool
}

func (c Config) withDefaults() Config {
	c.Visibility = cmp.Or(c.Visibility, 30*time.Second)
	return c
}

func (c Config) validate() error {
	var errs []error
	if c.Queue == "" {
		errs = append(errs, errors.New("sqs consumer: queue: empty"))
	}
	if c.Visibility < time.Second || c.Visibility > 12*time.Hour || c.Visibility%time.Second != 0 {
		errs = append(errs, errors.New("sqs consumer: visibility: not whole seconds from 1 to 43200"))
	}
	return errors.Join(errs...)
}
