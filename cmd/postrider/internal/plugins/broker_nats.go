package plugins

import (
	"io"

	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

func newNATS(b config.Broker, options map[string]string, _ io.Writer) (relay.Broker, error) {
	cfg, err := natsConfig(b, options)
	if err != nil {
		return nil, err
	}
	return nats.New(cfg)
}

func natsConfig(b config.Broker, options map[string]string) (nats.Config, error) {
	text := ""
	if b.URLFile == "" {
		text, _ = b.Connect() // without url_file there is nothing that can fail
	}
	cfg, err := nats.Parse(text, options)
	if err != nil {
		return cfg, err
	}
	cfg.URLFile = b.URLFile
	cfg.TLS = nats.TLS{CAFile: b.TLS.CAFile, CertFile: b.TLS.CertFile, KeyFile: b.TLS.KeyFile}
	return cfg, nil
}
