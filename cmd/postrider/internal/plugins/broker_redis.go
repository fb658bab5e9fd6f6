package plugins

import (
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

func redisConfig(b config.Broker, options map[string]string) (redis.Config, error) {
	cfg, err := redis.Parse(inlineURL(b), options)
	if err != nil {
		return cfg, err
	}
	cfg.URLFile = b.URLFile
	cfg.TLS = redis.TLS{CAFile: b.TLS.CAFile, CertFile: b.TLS.CertFile, KeyFile: b.TLS.KeyFile}
	return cfg, nil
}
