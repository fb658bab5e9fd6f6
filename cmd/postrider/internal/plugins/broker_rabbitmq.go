package plugins

import (
	"io"

	"github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

func newRabbitMQ(b config.Broker, options map[string]string, _ io.Writer) (relay.Broker, error) {
	cfg, err := rabbitmqConfig(b, options)
	if err != nil {
		return nil, err
	}
	return rabbitmq.New(cfg)
}

func rabbitmqConfig(b config.Broker, options map[string]string) (rabbitmq.Config, error) {
	text := ""
	if b.URLFile == "" {
		text, _ = b.Connect() // without url_file there is nothing that can fail
	}
	cfg, err := rabbitmq.Parse(text, options)
	if err != nil {
		return cfg, err
	}
	cfg.URLFile = b.URLFile
	cfg.TLS = rabbitmq.TLS{CAFile: b.TLS.CAFile, CertFile: b.TLS.CertFile, KeyFile: b.TLS.KeyFile}
	return cfg, nil
}
