package plugins

import (
	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

func kafkaConfig(b config.Broker, options map[string]string) (kafka.Config, error) {
	login, options := splitKafkaLogin(options)
	cfg, err := kafka.Parse(inlineURL(b), options)
	if err != nil {
		return cfg, err
	}
	cfg.URLFile = b.URLFile
	cfg.TLS.CAFile, cfg.TLS.CertFile, cfg.TLS.KeyFile = b.TLS.CAFile, b.TLS.CertFile, b.TLS.KeyFile
	err = login.apply(&cfg, b)
	return cfg, err
}
