package plugins

import (
	"github.com/postrider/postrider/broker/mqtt"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

func mqttConfig(b config.Broker, options map[string]string) (mqtt.Config, error) {
	cfg, err := mqtt.Parse(inlineURL(b), options)
	cfg.URLFile = b.URLFile
	cfg.TLS = mqtt.TLS{CAFile: b.TLS.CAFile, CertFile: b.TLS.CertFile, KeyFile: b.TLS.KeyFile}
	return cfg, err
}
