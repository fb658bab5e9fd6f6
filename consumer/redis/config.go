package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	goredis "github.com/redis/go-redis/v9"
)

// Config says what to receive. Connect, Stream and Group are required.
type Config struct {
	// Connect returns a new client of the master that holds the stream. Use the method Connect
	// of broker/redis.Config, which handles TLS, logins, Sentinel and clusters. After an error,
	// the client is closed and Connect is called again.
	Connect func(ctx context.Context, stream string) (*goredis.Client, error)
	// Stream is the stream's key.
	Stream string
	// Group is the consumer group. If it is missing at the first read, it is created.
	Group string
	// Start is the time from which a new group reads. Default: the stream's oldest entry.
	Start time.Time
	// Lease is how long the other processes wait for a silent reader, so how long events stand
	// still after a kill. At least 1s. Default 10s.
	Lease time.Duration
}

func (c Config) withDefaults() Config {
	c.Lease = cmp.Or(c.Lease, 10*time.Second)
	return c
}

func (c Config) validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf("redis consumer: "+format, args...)) }
	if c.Connect == nil {
		bad("connect: none given (hint: use the method Connect of broker/redis.Config)")
	}
	if c.Stream == "" {
		bad("stream: empty (hint: name the destination of the relay's route)")
	}
	if c.Group == "" {
		bad("group: empty (hint: use the consumer's name)")
	}
	if c.Lease < time.Second {
		bad("lease: %s is below 1s", c.Lease)
	}
	return errors.Join(errs...)
}

// startID returns the last id before Start.
func (c Config) startID() string {
	if c.Start.UnixMilli() <= 0 {
		return "0"
	}
	return idAt(c.Start.UnixMilli()<<sequenceBits - 1)
}
