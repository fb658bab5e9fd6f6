package plugins

import (
	"errors"

	"github.com/postrider/postrider/broker/aws"
	source "github.com/postrider/postrider/broker/aws/consumer/sqs"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/consumer"
)

// awsConfig is for all services of AWS.
func awsConfig(b config.Broker, options map[string]string) (aws.Config, error) {
	text, err := b.Connect()
	if err != nil {
		return aws.Config{}, err
	}
	cfg, err := aws.Parse(text, options)
	cfg.CAFile = b.TLS.CAFile
	if b.TLS.CertFile != "" || b.TLS.KeyFile != "" {
		err = errors.Join(err, errors.New("tls: AWS knows no client certificates; credentials come from the SDK's default chain"))
	}
	return cfg, err
}

func sqsSource(c config.Consumer, o *sourceOptions) (consumer.Client, error) {
	queue, visibility, lifted := o.required("queue"), o.duration("visibility"), o.enabled("delivery_limit_lifted")
	service, err := awsConfig(c.From.Broker(), o.rest)
	if err != nil {
		return nil, err
	}
	return source.New(source.Config{AWS: service, Queue: queue, Visibility: visibility, DeliveryLimitLifted: lifted})
}
