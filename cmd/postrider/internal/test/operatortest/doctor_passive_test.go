package operatortest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// The file would belong to doctor's user, and a relay might not be able to write it.
func TestDoctor_CreatesNoFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "events")
	clitest.Must(t, nil, "doctor", "--broker", "file:"+file)
	if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the file exists: %v", err)
	}
	clitest.Contains(t, clitest.Exits(t, clitest.ExitFailed, nil, "doctor", "--broker", "file:"+filepath.Join(file, "deeper")).Out, "cannot be used")
}

func TestDoctor_CreatesNoStream(t *testing.T) {
	t.Parallel()
	server := testenv.StartNATS(t, testenv.NATSConfig{})
	r := clitest.Exits(t, clitest.ExitFailed, nil, "doctor", "--broker", server.URL()+"?create_stream=true&stream=shop&subjects=orders.*,bills.%3E",
		"--topic", "orders.paid", "--topic", "bills.eu.sent", "--topic", "orders.eu.paid", "--topic", "bills")
	clitest.Contains(t, r.Shown(), `"orders.paid": takes events`, `"bills.eu.sent": takes events`, "no stream takes", "2 findings")
	nc, err := natsgo.Connect(server.URL())
	testutil.Must(t, err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	testutil.Must(t, err)
	if _, err := js.Stream(t.Context(), "shop"); !errors.Is(err, jetstream.ErrStreamNotFound) {
		t.Errorf("the stream exists: %v", err)
	}
}
