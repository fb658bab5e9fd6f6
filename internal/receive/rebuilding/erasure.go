package rebuilding

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"
)

// Erasure says that the events which a key had until a time must not come again.
type Erasure struct {
	KeyHash string
	// Topic is empty for every topic. As for "postrider erase", it also selects those to which a route
	// has added a prefix, unless it comes from [Exactly].
	Topic string
	// At is in microseconds since 1970.
	At int64
}

// Exactly returns the [Erasure].Topic that selects one topic and no other.
func Exactly(topic string) string { return "=" + topic }

func (e Erasure) selects(topic string) bool {
	return e.Topic == "" || e.Topic == topic || e.Topic == Exactly(topic) || strings.HasSuffix(topic, "."+e.Topic)
}

// NewErasure returns the erasure of a key at a time.
func NewErasure(topic, key string, at time.Time) Erasure {
	return Erasure{KeyHash: hashKey(key), Topic: topic, At: at.UnixMicro()}
}

func hashKey(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}

// Erasures are kept by the hash of their key.
type Erasures map[string][]Erasure

// Add adds an erasure.
func (all Erasures) Add(e Erasure) { all[e.KeyHash] = append(all[e.KeyHash], e) }

// Cover reports whether an event that was applied at a time has been erased since.
func (all Erasures) Cover(it Item, applied time.Time) bool {
	if len(all) == 0 {
		return false
	}
	for _, key := range []string{it.Key, it.Subject} {
		for _, e := range all[hashKey(key)] {
			if e.selects(it.Message.Topic) && applied.UnixMicro() <= e.At {
				return true
			}
		}
	}
	return false
}

// Sweep removes all events of the erased keys from a consumer's list.
func (all Erasures) Sweep(ctx context.Context, s Store, consumer string) error {
	return Each(ctx, s, consumer, func(it Item) error {
		if !all.Cover(it, time.Time{}) {
			return nil
		}
		return s.Remove(ctx, consumer, it.Place, it.Place)
	})
}

// Erase stores erasures, and then sweeps the lists. A rebuild does the two in the other order, so
// one of them finds an event that is being copied.
func Erase(ctx context.Context, t Tables, erasures []Erasure) error {
	all := Erasures{}
	for _, e := range erasures {
		if err := t.AddErasure(ctx, e); err != nil {
			return err
		}
		all.Add(e)
	}
	records, err := t.Records(ctx)
	if err != nil {
		return err
	}
	for _, r := range records {
		if err := all.Sweep(ctx, t, r.Consumer); err != nil {
			return err
		}
	}
	return nil
}
