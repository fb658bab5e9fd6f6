package relay

import (
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"sync/atomic"
)

// env is what all components of one pump share. Its fields never change, and it outlives a run.
type env struct {
	cfg     *Config
	db      Database
	bulk    bulk
	share   *share
	log     *slog.Logger
	loop    *loop
	metrics *metrics
	health  *health
	pass    *pass
}

func newEnv(cfg *Config, db Database, s share, logger *slog.Logger, delivered *atomic.Int64) *env {
	log, l := logger.With("database", db.Name), &loop{share: &s, commands: make(chan func()), nudged: make(chan struct{}, 1)}
	return &env{cfg: cfg, db: db, bulk: bulkOf(db.Store), share: &s, log: log, loop: l, metrics: &metrics{relayDelivered: delivered}, health: &health{log: log, loop: l}, pass: &pass{}}
}

// safeKey returns a key as a log may show it. Keys can be personal data, so they are hashed
// unless the configuration allows them.
func (e *env) safeKey(key string) string {
	if e.cfg.PlainKeys {
		return key
	}
	return HashKey(key)
}

// safeName returns a destination's name as a log may show it. A name that varies within a
// topic may contain a key.
func (e *env) safeName(d *destination) string {
	if d.private {
		return e.safeKey(d.name)
	}
	return d.name
}

// HashKey returns a key as logs show it where plain keys are not allowed: the first six
// bytes of its SHA-256 in hexadecimal, and "" for the empty key.
func HashKey(key string) string {
	if key == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:6])
}

// hintAttr returns the attribute for a hint. Without a hint it is empty, and handlers omit it.
func hintAttr(hint string) slog.Attr {
	if hint == "" {
		return slog.Attr{}
	}
	return slog.String("hint", hint)
}
