package plugins

import (
	"context"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/consumer"
	source "github.com/postrider/postrider/consumer/rabbitmq"
)

func rabbitmqConfig(b config.Broker, options map[string]string) (rabbitmq.Config, error) {
	cfg, err := rabbitmq.Parse(inlineURL(b), options)
	cfg.URLFile = b.URLFile
	cfg.TLS = rabbitmq.TLS{CAFile: b.TLS.CAFile, CertFile: b.TLS.CertFile, KeyFile: b.TLS.KeyFile}
	return cfg, err
}

func rabbitmqSource(c config.Consumer, o *sourceOptions) (consumer.Client, error) {
	cfg := source.Config{Queue: o.required("queue"), Shared: o.enabled("shared"), DeliveryLimitLifted: o.enabled("delivery_limit_lifted")}
	server, err := rabbitmqConfig(c.From.Broker(), o.rest)
	if err == nil {
		err = checkConnection(rabbitmq.New(server))
	}
	if err != nil {
		return nil, err
	}
	cfg.Dial = func() (*amqp.Connection, error) { return server.Connect(context.Background()) }
	return source.New(cfg)
}
