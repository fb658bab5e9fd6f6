package plugins

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func wantTLSError(t *testing.T, what string, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "TLS") {
		t.Errorf("%s: %v, want an error about TLS", what, err)
	}
}

// The brokers' shared suite has the same for a URL that is given directly.
func TestTLS_APlainURLInAFileIsRefused(t *testing.T) {
	t.Parallel()
	files := config.TLS{CAFile: testutil.ForeignCA(t)}
	for _, scheme := range []string{"redis", "mqtt", "amqp", "amqp10", "http"} {
		file := filepath.Join(t.TempDir(), "url")
		testutil.Must(t, os.WriteFile(file, []byte(scheme+"://u:p@"+testenv.UnusedAddr(t)), 0o600))
		b, err := NewBroker(config.Broker{URLFile: file, TLS: files}, io.Discard)
		if err == nil {
			_, err = b.(relay.Checker).Check(t.Context())
			testutil.Must(t, b.Close(t.Context()))
		}
		wantTLSError(t, scheme, err)
	}
}

func TestTLS_APlainSourceIsRefused(t *testing.T) {
	t.Parallel()
	addr := testenv.UnusedAddr(t)
	for _, url := range []string{
		"redis://" + addr + "?stream=s", "amqp://" + addr + "?queue=q", "amqp10://" + addr + "?queue=q",
		"sqs://eu-west-1?queue=q.fifo&endpoint=http://" + addr,
	} {
		_, err := NewSource(config.Consumer{Name: "c", From: config.Endpoint{URL: url, TLS: config.TLS{CAFile: testutil.ForeignCA(t)}}})
		wantTLSError(t, url, err)
	}
}

func TestTLS_APlainTokenOrSecretURLIsRefused(t *testing.T) {
	t.Parallel()
	ca, addr := testutil.ForeignCA(t), testenv.UnusedAddr(t)
	for _, options := range []map[string]any{
		{"token_url": "http://" + addr, "token_ca_file": ca, "client_id": "c", "client_secret": "s"},
		{"secret_url": "http://" + addr, "secret_ca_file": ca},
	} {
		_, err := NewBroker(config.Broker{URL: "https://" + addr, Options: options}, io.Discard)
		wantTLSError(t, "webhook", err)
	}
}

func TestTLS_ADatabaseWithACertificateIsVerified(t *testing.T) {
	t.Parallel()
	pg, maria := testenv.StartPostgres(t, testenv.PGConfig{TLS: true}), testenv.StartMariaDB(t, testenv.MySQLConfig{TLS: true})
	cert, key := maria.ClientCert()
	foreign := testutil.ForeignCA(t)
	bare := func(url string) string { return strings.Split(url, "?")[0] }
	secured, plain, mysql := bare(pg.Database(t)), bare(testenv.Postgres(t).Database(t)), bare(maria.Database(t))
	for url, refusal := range map[string]string{
		secured + "?sslrootcert=" + pg.CAFile():          "",
		secured + "?sslrootcert=" + foreign:              "certificate",
		secured + "?ssl=true":                            "certificate",
		secured + "?sslmode=require":                     "",
		plain + "?sslrootcert=" + foreign:                "TLS",
		plain + "?sslmode=prefer&sslrootcert=" + foreign: "",
		mysql + "?ssl-ca=" + maria.CAFile():              "",
		mysql + "?ssl-ca=" + foreign:                     "certificate",
		mysql + "?ssl-cert=" + cert + "&ssl-key=" + key:  "certificate",
		"mongodb://" + testenv.UnusedAddr(t) + "/shop?tlsCAFile=" + foreign + "&tls=false": "TLS",
	} {
		command, store := connectTo(t, url)
		if refusal == "" && (command != nil || !relay.IsMisconfigured(store)) { // it has no tables
			t.Errorf("%s: %v, %v", url, command, store)
		}
		for _, err := range []error{command, store} {
			if refusal != "" && (err == nil || !strings.Contains(err.Error(), refusal)) {
				t.Errorf("%s: %v, want an error about %s", url, err, refusal)
			}
		}
	}
}

// connectTo returns the errors of a command's connection and of a relay's store.
func connectTo(t *testing.T, url string) (commandErr, storeErr error) {
	kind, err := DatabaseOf(url)
	testutil.Must(t, err)
	d := config.Database{Name: "default", URL: url}
	conn, commandErr := kind.Open(d, OpenOptions{URL: url})
	if commandErr == nil {
		defer conn.Close()
		commandErr = conn.Ping(t.Context())
	}
	store, storeErr := NewStore(d, StoreOptions{})
	if storeErr == nil {
		defer store.Close()
		_, storeErr = store.Open(t.Context())
	}
	return commandErr, storeErr
}
