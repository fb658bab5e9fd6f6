package redis_test

import (
	"context"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// TestConnect_SilentHost: a server or sentinel that takes connections and says
// nothing on them, as one whose disk hangs, does not stand before the others.
func TestConnect_SilentHost(t *testing.T) {
	t.Parallel()
	silent := testenv.Proxy(t, testenv.UnusedAddr(t))
	silent.Pause()
	server := testenv.StartRedis(t, testenv.RedisConfig{})
	server.Replica(t)
	sentinel := server.Sentinel(t)
	for name, cfg := range map[string]redis.Config{
		"server":   {URL: "redis://" + silent.Addr() + "," + server.Addr()},
		"sentinel": {URL: "redis://" + silent.Addr() + "," + sentinel.Addr(), SentinelMaster: testenv.SentinelMaster},
	} {
		b := newBroker(t, cfg)
		adaptertest.WaitFor(t, name, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			return b.Publish(ctx, []relay.Event{event("e", name, nil)})[0] == nil
		})
	}
}
