package plugins

import (
	"cmp"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium/avroconverter"
	"github.com/postrider/postrider/consumer"
	source "github.com/postrider/postrider/consumer/kafka"
)

func kafkaConfig(b config.Broker, options map[string]string) (kafka.Config, error) {
	login, options := splitLogin(kafkaLoginOptions, options)
	cfg, err := kafka.Parse(inlineURL(b), options)
	if err != nil {
		return cfg, listLoginOptions(err, kafka.Options(), kafkaLoginOptions)
	}
	cfg.URLFile = b.URLFile
	cfg.TLS.CAFile, cfg.TLS.CertFile, cfg.TLS.KeyFile = b.TLS.CAFile, b.TLS.CertFile, b.TLS.KeyFile
	if len(b.Debezium) > 0 {
		if cfg.Encoder, err = avroconverter.NewEncoder(b.Debezium); err != nil {
			return cfg, err
		}
	}
	err = kafkaLogin(login).apply(&cfg, b)
	return cfg, err
}

func kafkaSource(c config.Consumer, o *sourceOptions) (consumer.Client, error) {
	cfg := source.Config{Topics: o.names("topic"), Group: cmp.Or(o.text("group"), c.Name), SessionTimeout: o.duration("session_timeout"), Start: o.start}
	cluster, err := kafkaConfig(c.From.Broker(), o.rest)
	if err != nil {
		return nil, err
	}
	cfg.Connect = cluster.ClientOptions
	return source.New(cfg)
}
