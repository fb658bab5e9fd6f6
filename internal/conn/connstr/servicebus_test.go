package connstr_test

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/conn/connstr"
)

var serviceBusStrings = map[string]string{
	"Endpoint=sb://shop.example/;SharedAccessKeyName=send;SharedAccessKey=s3cret+/=":                    "sb://send:s3cret%2B%2F%3D@shop.example",
	`"sharedaccesskey=s3cret; SharedAccessKeyName=send; endpoint=sb://shop.example;EntityPath=a/b;"`:    "sb://send:s3cret@shop.example/a/b",
	"Endpoint=sb://shop.example;SharedAccessSignature=SharedAccessSignature sr=a%2F&sig=s3cret&se=1":    "sb://SharedAccessSignature:SharedAccessSignature%20sr%3Da%252F%26sig%3Ds3cret%26se%3D1@shop.example",
	"Endpoint=sb://localhost:5673;SharedAccessKeyName=n;SharedAccessKey=k;UseDevelopmentEmulator=true;": "sb+emulator://n:k@localhost:5673",
	"Endpoint=sb://shop.example/;Authentication=Managed Identity":                                       "sb://shop.example",
	"Endpoint=sb://shop.example/;SharedAccessKeyName=n;SharedAccessKey=k;TransportType=Amqp?queue=q":    "sb://n:k@shop.example?queue=q",
	"amqp10://u:p@one:5672, amqp10://two":                                                               "amqp10://u:p@one:5672,two",
	"sb://shop.example/;SharedAccessKeyName=n;SharedAccessKey=s3cret":                                   "sb://n:s3cret@shop.example",

	"Endpoint=sb://shop.example/?queue=q;SharedAccessKeyName=n;SharedAccessKey=s3cret":                     "",
	"sb://shop.example/queue;SharedAccessKeyName=n;SharedAccessKey=s3cret":                                 "",
	"Endpoint=https://shop.example;SharedAccessKeyName=n;SharedAccessKey=s3cret":                           "",
	"Endpoint=sb://shop.example;SharedAccessKey=s3cret":                                                    "",
	"Endpoint=sb://shop.example;SharedAccessKeyName=n;s3cret":                                              "",
	"Endpoint=sb://shop.example;SharedAccessKey=s3cret;SharedAccessSignature=s3cret":                       "",
	"Endpoint=sb://shop.example;UseDevelopmentEmulator=s3cret":                                             "",
	"Endpoint=sb://shop.example;SharedAccessKeyName=n;SharedAccessKey=s3cret;TransportType=AmqpWebSockets": "",

	"sb://shop.example/,SharedAccessKeyName=n,SharedAccessKey=s3cret":                       "",
	"Endpoint=sb://shop.example;EntityPath=q SharedAccessKeyName=n SharedAccessKey=s3cret":  "",
	"Endpoint=sb://shop.example;SharedAccessKeyName=n;SharedAccessKey=s3cret=EntityPath=q":  "",
	"Endpoint=sb://shop.example;SharedAccessKeyName=n;SharedAccessKey=s3cret= # production": "",
	`Endpoint=sb://shop.example;SharedAccessKeyName=n;SharedAccessKey=s3cret="`:             "",
}

func TestBroker_ServiceBusConnectionStrings(t *testing.T) {
	t.Parallel()
	for text, want := range serviceBusStrings {
		if p, err := connstr.Broker(text); p.URL != want || (err != nil) != (want == "") || err != nil && strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: %q, %v, want %q", text, p.URL, err, want)
		}
	}
}

func FuzzBroker_AServiceBusURLKeepsItsMeaning(f *testing.F) {
	for text := range serviceBusStrings {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p, err := connstr.Broker(text)
		if err != nil || !strings.HasPrefix(p.URL, "sb") || strings.HasPrefix(strings.ToLower(text), "sb") || !strings.Contains(strings.ToLower(text), "endpoint") {
			return
		}
		if again, err := connstr.Broker(p.URL); again.URL != p.URL {
			t.Errorf("%q became %q, and then %q: %v", text, p.URL, again.URL, err)
		}
	})
}
