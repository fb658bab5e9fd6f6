package plugins

import (
	"io"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

func newKafka(b config.Broker, options map[string]string, _ io.Writer) (relay.Broker, error) {
	cfg, err := kafkaConfig(b, options)
	if err != nil {
		return nil, err
	}
	return kafka.New(cfg)
}

func kafkaConfig(b config.Broker, options map[string]string) (kafka.Config, error) {
	text := ""
	if b.URLFile == "" {
		text, _ = b.Connect() // without url_file there is nothing that can fail
	}
	login, options := splitKafkaLogin(options)
	cfg, err := kafka.Parse(text, options)
	if err != nil {
		return cfg, err
	}
	cfg.URLFile = b.URLFile
	cfg.TLS.CAFile, cfg.TLS.CertFile, cfg.TLS.KeyFile = b.TLS.CAFile, b.TLS.CertFile, b.TLS.KeyFile
	err = login.apply(&cfg, b)
	return cfg, err
}
