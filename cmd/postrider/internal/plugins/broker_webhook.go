package plugins

import (
	"errors"
	"io"

	"github.com/postrider/postrider/broker/webhook"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

func newWebhook(b config.Broker, options map[string]string, _ io.Writer) (relay.Broker, error) {
	login, options := splitLogin(webhookLoginOptions, options)
	cfg, err := webhook.Parse(inlineURL(b), options)
	if err := errors.Join(listLoginOptions(err, webhook.Options(), webhookLoginOptions), useWebhookLogin(&cfg, login)); err != nil {
		return nil, err
	}
	cfg.URLFile = b.URLFile
	cfg.TLS = webhook.TLS{CAFile: b.TLS.CAFile, CertFile: b.TLS.CertFile, KeyFile: b.TLS.KeyFile}
	return webhook.New(cfg)
}
