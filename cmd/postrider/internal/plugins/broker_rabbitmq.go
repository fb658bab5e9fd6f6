package plugins

import (
	"github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

func rabbitmqConfig(b config.Broker, options map[string]string) (rabbitmq.Config, error) {
	cfg, err := rabbitmq.Parse(inlineURL(b), options)
	if err != nil {
		return cfg, err
	}
	cfg.URLFile = b.URLFile
	cfg.TLS = rabbitmq.TLS{CAFile: b.TLS.CAFile, CertFile: b.TLS.CertFile, KeyFile: b.TLS.KeyFile}
	return cfg, nil
}
