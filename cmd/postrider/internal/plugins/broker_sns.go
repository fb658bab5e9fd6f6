package plugins

import (
	"io"

	"github.com/postrider/postrider/broker/aws/sns"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

func newSNS(b config.Broker, options map[string]string, _ io.Writer) (relay.Broker, error) {
	cfg, err := awsConfig(b, options)
	if err != nil {
		return nil, err
	}
	return sns.New(cfg)
}
