package plugins

import (
	"errors"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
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
