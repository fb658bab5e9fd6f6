package plugins

import (
	"cmp"
	"strings"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/consumer"
	source "github.com/postrider/postrider/consumer/nats"
)

func natsConfig(b config.Broker, options map[string]string) (nats.Config, error) {
	cfg, err := nats.Parse(inlineURL(b), options)
	cfg.URLFile = b.URLFile
	cfg.TLS = nats.TLS{CAFile: b.TLS.CAFile, CertFile: b.TLS.CertFile, KeyFile: b.TLS.KeyFile}
	return cfg, err
}

func natsSource(c config.Consumer, o *sourceOptions) (consumer.Client, error) {
	durable := c.Name
	if strings.ContainsAny(durable, ` .*>/\`) { // JetStream forbids them
		durable = c.Prefix()
	}
	// MaxAckPending applies from nats-server 2.11 on, and only to a durable consumer that is created
	// here. With the server's default of 1,000 and a database that is 10 ms away, consume is about a
	// third slower.
	cfg := source.Config{
		Stream: o.required("stream"), Consumer: cmp.Or(o.text("consumer"), durable),
		Subjects: splitList(o.text("subjects")), AckWait: o.duration("ack_wait"), Start: o.start, Update: true,
		MaxAckPending: 3000, // one batch arrives while another is stored and a third is acknowledged
	}
	server, err := natsConfig(c.From.Broker(), o.rest)
	if err == nil {
		err = checkConnection(nats.New(server))
	}
	if err != nil {
		return nil, err
	}
	cfg.Connect = func() (jetstream.JetStream, error) {
		conn, err := server.ConnectWith(natsgo.MaxReconnects(-1), natsgo.IgnoreAuthErrorAbort())
		if err != nil {
			return nil, err
		}
		if server.Domain != "" {
			return jetstream.NewWithDomain(conn, server.Domain)
		}
		return jetstream.New(conn)
	}
	return source.New(cfg)
}
