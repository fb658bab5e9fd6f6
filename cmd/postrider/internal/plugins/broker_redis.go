package plugins

import (
	"io"

	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

func newRedis(b config.Broker, options map[string]string, _ io.Writer) (relay.Broker, error) {
	cfg, err := redisConfig(b, options)
	if err != nil {
		return nil, err
	}
	return redis.New(cfg)
}

func redisConfig(b config.Broker, options map[string]string) (redis.Config, error) {
	text := ""
	if b.URLFile == "" {
		text, _ = b.Connect() // without url_file there is nothing that can fail
	}
	cfg, err := redis.Parse(text, options)
	if err != nil {
		return cfg, err
	}
	cfg.URLFile = b.URLFile
	cfg.TLS = redis.TLS{CAFile: b.TLS.CAFile, CertFile: b.TLS.CertFile, KeyFile: b.TLS.KeyFile}
	return cfg, nil
}
