package outboxtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/internal/tap"
)

func TestRecordEvents_SavesThemAtTheRootOfTheModule(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile("../../sdk/vectors/recorded.jsonl")
	must(err)
	root := t.TempDir()
	must(os.WriteFile(filepath.Join(root, "go.mod"), nil, 0o600))
	must(os.Mkdir(filepath.Join(root, "shop"), 0o700))
	t.Chdir(filepath.Join(root, "shop"))
	t.Cleanup(func() { tap.Events.Store(func([]outbox.Event) error { return nil }) })

	RecordEvents("events")
	for _, e := range []outbox.Event{
		{Topic: "orders", Key: "é\n", Type: "order.placed", SchemaVersion: 2, Headers: map[string]string{"tenant": "a"}, Payload: []byte(`{"id":1}`)},
		{Topic: "orders", ContentType: "text/plain", Payload: []byte{}},
		{Topic: "orders", Key: "17"},
	} {
		_, err := outbox.Config{}.Prepare(t.Context(), e)
		must(err)
	}
	files, err := filepath.Glob(filepath.Join(root, "events", "*.jsonl"))
	if err != nil || len(files) != 1 {
		t.Fatalf("files: %v, %v", files, err)
	}
	if got, err := os.ReadFile(files[0]); err != nil || string(got) != string(want) {
		t.Errorf("recorded %s, %v", got, err)
	}

	RecordEvents("go.mod")
	if _, err := (outbox.Config{}).Prepare(t.Context(), outbox.Event{Topic: "orders"}); err == nil || !strings.Contains(err.Error(), "record") {
		t.Errorf("a folder that cannot be made gives %v", err)
	}
}
