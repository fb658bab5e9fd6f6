package outboxtest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/internal/tap"
)

// RecordEvents saves every event that this test binary writes from now on, whether it commits or
// not, for "postrider catalog --jsonl". Call it in TestMain or an init function. Outside
// "go test", it does nothing.
//
// A relative dir begins at the root of the module, so that all its packages share the folder. Each
// process adds a file. Remove the folder before a run, and use -count=1, because a cached test
// writes nothing.
func RecordEvents(dir string) {
	if !testing.Testing() {
		return
	}
	if !filepath.IsAbs(dir) {
		dir = filepath.Join(moduleRoot(), dir)
	}
	r := &recording{file: filepath.Join(dir, outbox.NewID().String()+".jsonl")}
	tap.Events.Store(func(events []outbox.Event) error {
		if err := r.add(events); err != nil {
			return fmt.Errorf("record the test's events: %w", err)
		}
		return nil
	})
}

// moduleRoot returns the nearest folder with a go.mod, or else the working directory.
func moduleRoot() string {
	start, err := os.Getwd()
	if err != nil {
		return "."
	}
	for dir := start; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	return start
}

type recording struct {
	mu   sync.Mutex
	file string
}

// recordedEvent is a line in the format of "postrider write --jsonl".
type recordedEvent struct {
	Topic         string            `json:"topic"`
	Key           string            `json:"key"`
	Type          string            `json:"type"`
	SchemaVersion int               `json:"schema_version"`
	ContentType   string            `json:"content_type"`
	Headers       map[string]string `json:"headers,omitempty"`
	Payload       []byte            `json:"payload_base64,omitzero"`
	Tombstone     bool              `json:"tombstone,omitempty"`
}

func (r *recording) add(events []outbox.Event) error {
	var lines bytes.Buffer
	for _, e := range events {
		line := recordedEvent{e.Topic, e.Key, e.Type, int(e.SchemaVersion), e.ContentType, e.Headers, e.Payload, e.Payload == nil}
		if err := json.NewEncoder(&lines).Encode(line); err != nil {
			return err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := os.MkdirAll(filepath.Dir(r.file), 0o755); err != nil {
		return err
	}
	file, err := os.OpenFile(r.file, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = lines.WriteTo(file)
	return errors.Join(err, file.Close())
}
