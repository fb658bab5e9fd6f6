package redis

import (
	_ "embed"
	"errors"
	"fmt"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/protocol/property"
	"github.com/postrider/postrider/wire"
)

//go:embed read.lua
var readSource string

// The server computes the digest, because SHA-1 is unavailable under FIPS 140.
var readScript = goredis.NewScriptServerSHA(readSource)

// renewSource renews a lease, unless another process has taken over and deleted it.
const renewSource = `
for _, member in ipairs(redis.call('XINFO', 'CONSUMERS', KEYS[1], ARGV[1])) do
  if member[2] == ARGV[2] then redis.call('XREADGROUP', 'GROUP', ARGV[1], ARGV[2], 'STREAMS', KEYS[1], '0') end
end
return 0`

// leasePrefix begins the name of a member that stands for a lease, as in read.lua.
const leasePrefix = "postrider-lease-"

// reply is the result of read.lua.
type reply struct {
	outcome string
	// detail is the group's position after the outcome "read", and "stream" or "group" after
	// "created". For the others, see refusal.
	detail  string
	entries []any
}

// at returns an element of an array from the server, or the zero value if it has none.
func at[T any](array any, i int) (element T) {
	if list, _ := array.([]any); i < len(list) {
		element, _ = list[i].(T)
	}
	return element
}

// refusal says why reading on would lose or reorder events, or returns nil.
func (r reply) refusal(stream, group string) error {
	switch r.outcome {
	case "read", "standby", "created":
		return nil
	case "version":
		return errors.New("the server cannot tell whether unread entries were trimmed (hint: use Redis 7 or later, or Valkey)")
	case "rival":
		return fmt.Errorf("another program reads the group as %q and takes events away (hint: stop it, or give each program its own group)", r.detail)
	case "missing":
		return fmt.Errorf("entries were trimmed or deleted before they were acknowledged (hint: raise or remove max_len; to go on, run XACK %q %q %s; %s)", stream, group, r.detail, advice.RepairAtProducer)
	case "trimmed":
		return fmt.Errorf("%s entries were trimmed before they were read (hint: raise or remove max_len; to go on, run XGROUP SETID %q %q 0; %s)", r.detail, stream, group, advice.RepairAtProducer)
	}
	return fmt.Errorf("unexpected reply %q", r.outcome)
}

// decode makes a message of an entry's fields. An entry without data is a tombstone.
func decode(fields []any) wire.Message {
	m := wire.Message{Headers: make(map[string]string, len(fields)/2)}
	for i := 0; i < len(fields); i += 2 {
		switch name, value := at[string](fields, i), at[string](fields, i+1); name {
		case "content-type":
			m.ContentType = value
		case "data":
			m.Payload = []byte(value)
		default:
			m.Headers[name] = value
		}
	}
	return m
}

// repeated returns the fields that an entry has more than once. m is the entry's message.
func repeated(fields []any, m wire.Message) (all property.Map) {
	kept := len(m.Headers) + min(len(m.ContentType), 1)
	if m.Payload != nil {
		kept++
	}
	if 2*kept == len(fields) {
		return nil
	}
	values := map[string][]string{}
	for i := 0; i < len(fields); i += 2 {
		name := at[string](fields, i)
		values[name] = append(values[name], at[string](fields, i+1))
	}
	for name, list := range values {
		all.SetRepeated(name, list)
	}
	return all
}
