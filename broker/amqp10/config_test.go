package amqp10_test

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/amqp10"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestParse_HasAnOptionForEachField(t *testing.T) {
	t.Parallel()
	cfg, err := amqp10.Parse("amqp10://localhost?name=query", adaptertest.AllOptions(amqp10.Options(), map[string]string{"max_pending": "1", "connect_timeout": "1s"}))
	testutil.Must(t, err)
	adaptertest.WantFieldsSet(t, cfg, "URLFile", "TLS", "Token")
	_, err = amqp10.Parse("amqp10://localhost?typo=1", map[string]string{"max_pending": "many"})
	adaptertest.WantNamed(t, err, "typo", "max_pending")
}

func TestNew_RefusesMistakesWithoutShowingTheSecret(t *testing.T) {
	t.Parallel()
	const plain = "amqp10://user:s3cret@localhost"
	adaptertest.WantRefused(t, amqp10.New, "s3cret", []amqp10.Config{
		{},
		{URL: plain, URLFile: "file"},
		{URL: "amqp://user:s3cret@localhost"},
		{URL: plain + "?name=options-need-Parse"},
		{URL: plain + "/%zz"},
		{URL: plain, MaxPending: -1},
		{URL: plain, ConnectTimeout: -1},
		{URL: plain, SASL: "GSSAPI"},
		{URL: plain, SASL: "EXTERNAL"},
		{URL: plain, TLS: amqp10.TLS{CAFile: "ca.pem"}},
		{URL: "amqp10s://localhost", TLS: amqp10.TLS{CertFile: "cert.pem"}},
		{URL: "amqp10://localhost", PasswordFile: "file"},
		{URL: "sb://localhost"},
		{URL: "sb://policy@localhost"},
		{URL: "sb://policy:s3cret@one,two"},
		{URL: "Endpoint=sb://localhost;UseDevelopmentEmulator=true"},
		{URL: "Endpoint=sb://localhost;SharedAccessKey=s3cret"},
	})
}

func FuzzEscapeToken(f *testing.F) {
	for _, token := range []string{"", "a.b", "$cbs", "a::b", "#", "/queues/q", "topic://t", "%", "ü\xff"} {
		f.Add(token)
	}
	b := newBroker(f, amqp10.Config{URL: "amqp10://localhost"})
	f.Fuzz(func(t *testing.T, token string) {
		if escaped := b.EscapeToken(token); amqp10.UnescapeToken(escaped) != token || escaped == "" || strings.ContainsAny(escaped, "./:$#* ") {
			t.Errorf("%q became %q", token, escaped)
		}
	})
}
