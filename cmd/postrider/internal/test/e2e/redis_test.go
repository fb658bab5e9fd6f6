package e2e

import (
	"context"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestRedis(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartRedis(t, testenv.RedisConfig{AppendOnly: true})
	b, err := redis.New(redis.Config{URL: server.URL()})
	testutil.Must(t, err)
	client := server.Client(t)
	far{
		broker:  b,
		restart: func() { server.Kill(); server.Start() },
		consume: func(ctx context.Context, got func(message)) { consumeRedis(ctx, client, got) },
	}.run(t)
}

// consumeRedis reads the stream from its start, as a consumer without a group
// does that keeps its place itself.
func consumeRedis(ctx context.Context, client *goredis.Client, got func(message)) {
	last := "0"
	for ctx.Err() == nil {
		streams, err := client.XRead(ctx, &goredis.XReadArgs{Streams: []string{topic, last}, Count: 1000, Block: 100 * time.Millisecond}).Result()
		if err != nil { // nothing new, or no server
			pause(ctx)
			continue
		}
		for _, entry := range streams[0].Messages {
			text := func(field string) string { s, _ := entry.Values[field].(string); return s }
			got(message{id: text("ce-id"), key: text("ce-subject"), payload: []byte(text("data"))})
			last = entry.ID
		}
	}
}
