package plugins

import (
	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

func natsConfig(b config.Broker, options map[string]string) (nats.Config, error) {
	cfg, err := nats.Parse(inlineURL(b), options)
	if err != nil {
		return cfg, err
	}
	cfg.URLFile = b.URLFile
	cfg.TLS = nats.TLS{CAFile: b.TLS.CAFile, CertFile: b.TLS.CertFile, KeyFile: b.TLS.KeyFile}
	return cfg, nil
}
