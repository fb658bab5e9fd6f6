package plugins

import (
	"cmp"
	"context"
	"log" //nolint:depguard // other libraries write to this logger

	client "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/consumer"
	source "github.com/postrider/postrider/consumer/redis"
)

func redisConfig(b config.Broker, options map[string]string) (redis.Config, error) {
	cfg, err := redis.Parse(inlineURL(b), options)
	cfg.URLFile = b.URLFile
	cfg.TLS = redis.TLS{CAFile: b.TLS.CAFile, CertFile: b.TLS.CertFile, KeyFile: b.TLS.KeyFile}
	return cfg, err
}

func redisSource(c config.Consumer, o *sourceOptions) (consumer.Client, error) {
	cfg := source.Config{Stream: o.required("stream"), Group: cmp.Or(o.text("group"), c.Name), Lease: o.duration("lease"), Start: o.start}
	server, err := redisConfig(c.From.Broker(), o.rest)
	if err == nil {
		err = checkConnection(redis.New(server))
	}
	if err != nil {
		return nil, err
	}
	cfg.Connect = server.Connect
	return source.New(cfg)
}

// UseStandardLog makes the Redis client write through package log. By itself it writes to standard
// error, where a stalled reader would stop its connections.
func UseStandardLog() { client.SetLogger(redisLog{}) }

type redisLog struct{}

func (redisLog) Printf(_ context.Context, format string, args ...any) { log.Printf(format, args...) }
