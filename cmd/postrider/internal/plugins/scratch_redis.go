package plugins

import (
	"context"
	"errors"

	"github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/cmd/postrider/internal/bench"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// scratchRedis empties a stream, which its first entry makes.
func scratchRedis(ctx context.Context, b config.Broker, options map[string]string, name string) (Scratch, error) {
	cfg, err := redisConfig(b, options)
	if err != nil {
		return Scratch{}, err
	}
	opts, err := cfg.ClientOptions()
	if err != nil {
		return Scratch{}, err
	}
	client := redis.NewClient(opts)
	if err := client.Del(ctx, name).Err(); err != nil {
		return Scratch{}, errors.Join(err, client.Close())
	}
	read := func(ctx context.Context, each func([]byte)) error { return readRedis(ctx, client, name, each) }
	return Scratch{Raw: bench.RedisRaw(client), Read: read, Remove: func() {
		clean, cancel := context.WithTimeout(context.WithoutCancel(ctx), CleanupTime)
		defer cancel()
		client.Unlink(clean, name) // left behind at worst; its name says what it is
		client.Close()             //nolint:errcheck // everything was answered
	}}, nil
}

func readRedis(ctx context.Context, client *redis.Client, name string, each func([]byte)) error {
	for from := "-"; ; {
		entries, err := client.XRangeN(ctx, name, from, "+", 1000).Result()
		if err != nil || len(entries) == 0 {
			return err
		}
		for _, e := range entries {
			payload, _ := e.Values["data"].(string)
			each([]byte(payload))
			from = "(" + e.ID
		}
	}
}
