package plugins

import (
	"io"

	"github.com/postrider/postrider/broker/mqtt"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

func newMQTT(b config.Broker, options map[string]string, _ io.Writer) (relay.Broker, error) {
	cfg, err := mqtt.Parse(inlineURL(b), options)
	if err != nil {
		return nil, err
	}
	cfg.URLFile = b.URLFile
	cfg.TLS = mqtt.TLS{CAFile: b.TLS.CAFile, CertFile: b.TLS.CertFile, KeyFile: b.TLS.KeyFile}
	return mqtt.New(cfg)
}
