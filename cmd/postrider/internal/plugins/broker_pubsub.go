package plugins

import (
	"errors"
	"io"

	"github.com/postrider/postrider/broker/pubsub"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

func newPubSub(b config.Broker, options map[string]string, _ io.Writer) (relay.Broker, error) {
	text, err := b.Connect()
	if err != nil {
		return nil, err
	}
	cfg, err := pubsub.Parse(text, options)
	if b.TLS != (config.TLS{}) {
		err = errors.Join(err, errors.New("tls: Pub/Sub has Google's certificates and no client certificates; the login is the option credentials_file"))
	}
	if err != nil {
		return nil, err
	}
	return pubsub.New(cfg)
}
