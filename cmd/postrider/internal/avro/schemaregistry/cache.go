// Package schemaregistry writes and reads Kafka values in Confluent's framing: a zero byte, the
// id of a schema in four bytes, and Avro. It writes to the registry only for a [Subject]
// that may register.
package schemaregistry

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/avro/avrojson"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/outbox"
)

const (
	requestTimeout = 5 * time.Second
	// briefWait is how long a request delays callers that have an earlier result to fall back on.
	briefWait = 250 * time.Millisecond
	// retryInterval is the pause after a failed request for a schema.
	retryInterval = time.Second
	maxSchemas    = 2000
	// latest is the version number that asks for a subject's newest schema.
	latest = -1
	// history is the version number that asks for all of a subject's usable schemas.
	history = -2
)

// Pool has one cache for each registry, so schemas outlast a reload, and equal settings give
// equal serializers. The zero value is ready, and needs no closing.
type Pool struct{ caches sync.Map }

func (p *Pool) cache(cfg config.Registry) *cache {
	stored, _ := p.caches.LoadOrStore(cfg, newCache((&registry{cfg: cfg}).fetch))
	c, _ := stored.(*cache)
	return c
}

// schemaName is a subject with a version, an id or a text to register, or else a GUID. Ids count
// within a context of the registry, which the subject selects.
type schemaName struct {
	subject     string
	version, id int
	guid        outbox.ID
	text        string
}

// isOfRecord reports whether the name came with a record, so that its schema only decodes.
func (n schemaName) isOfRecord() bool { return n.id != 0 || !n.guid.IsZero() }

func (n schemaName) String() string {
	switch {
	case !n.guid.IsZero():
		return "schema " + n.guid.String()
	case n.id != 0:
		return fmt.Sprintf("schema %d", n.id)
	case n.version <= 0:
		return fmt.Sprintf("subject %q", n.subject)
	}
	return fmt.Sprintf("version %d of subject %q", n.version, n.subject)
}

type schema struct {
	*avrojson.Schema
	id, version int
	// versions answers a request for the history, with the newest first. Of the other fields,
	// only version is then set, to the highest number that has been seen.
	versions []*schema
}

// cache remembers a registry's answers and failures, and has one request open for a schema at most.
type cache struct {
	fetch   func(context.Context, schemaName) (*schema, error)
	mu      sync.Mutex
	entries map[schemaName]*entry
}

func newCache(fetch func(context.Context, schemaName) (*schema, error)) *cache {
	return &cache{fetch: fetch, entries: map[schemaName]*entry{}}
}

// result has both the last known schema and an error during an outage.
type result struct {
	schema       *schema
	err          error
	missingSince time.Time // of the first answer that there is no such schema
}

type entry struct {
	result
	asked, answered time.Time
	done            chan struct{} // of the open request, or nil
}

// get returns a schema, and asks the registry if the last answer is older than maxAge. It waits
// until the request is as old as patience, but in full for the first one, and briefly in an outage.
func (c *cache) get(ctx context.Context, name schemaName, maxAge, patience time.Duration) result {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entry(name)
	if e.err != nil {
		maxAge = retryInterval
		if !isDefinite(e.err) {
			patience = briefWait
		}
	}
	if e.answered.IsZero() {
		patience = requestTimeout
	} else if time.Since(e.answered) < maxAge {
		return e.result
	}
	if e.done == nil {
		e.asked, e.done = time.Now(), make(chan struct{})
		go c.renew(context.WithoutCancel(ctx), name, e) // a late answer serves the next caller
	}
	done, timeout := e.done, time.After(patience-time.Since(e.asked))
	c.mu.Unlock()
	select {
	case <-done:
	case <-timeout:
	case <-ctx.Done():
	}
	c.mu.Lock()
	if e.done == done && e.err == nil {
		return result{schema: e.schema, err: fmt.Errorf("schema registry: %s: no answer yet", name)}
	}
	return e.result
}

// versions returns newest, which is a subject's latest version, and then the usable versions before
// it. With an error, some may be missing.
func (c *cache) versions(ctx context.Context, subject string, newest *schema, maxAge time.Duration) ([]*schema, error) {
	if newest.version <= 1 {
		return []*schema{newest}, nil
	}
	name := schemaName{subject: subject, version: history}
	found := c.get(ctx, name, maxAge, briefWait)
	if found.schema != nil && found.schema.version < newest.version {
		found = c.get(ctx, name, retryInterval, requestTimeout)
	}
	all := []*schema{newest}
	// A version that has not been seen may have a rule, which ends the history.
	if found.schema != nil && found.schema.version >= newest.version-1 {
		for _, s := range found.schema.versions {
			if s.version < newest.version {
				all = append(all, s)
			}
		}
	}
	return all, found.err
}

// entry makes room for a new entry by dropping any other.
func (c *cache) entry(name schemaName) *entry {
	if c.entries[name] == nil {
		for other := range c.entries {
			if len(c.entries) < maxSchemas {
				break
			}
			delete(c.entries, other)
		}
		c.entries[name] = &entry{}
	}
	return c.entries[name]
}

func (c *cache) renew(ctx context.Context, name schemaName, e *entry) {
	found, err := c.fetch(ctx, name)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil || isDefinite(err) {
		e.schema = found
	}
	if !errors.Is(err, errNotFound) {
		e.missingSince = time.Time{}
	} else if e.missingSince.IsZero() {
		e.missingSince = time.Now()
	}
	if err != nil {
		err = fmt.Errorf("schema registry: %s: %w", name, err)
	}
	close(e.done)
	e.err, e.answered, e.done = err, time.Now(), nil
}
