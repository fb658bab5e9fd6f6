package plugins

import (
	"context"
	"sync"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"

	"github.com/postrider/postrider/broker/amqp10"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/consumer"
	source "github.com/postrider/postrider/consumer/amqp10"
)

func amqp10Config(b config.Broker, options map[string]string) (amqp10.Config, error) {
	cfg, err := amqp10.Parse(inlineURL(b), options)
	cfg.URLFile = b.URLFile
	cfg.TLS = amqp10.TLS{CAFile: b.TLS.CAFile, CertFile: b.TLS.CertFile, KeyFile: b.TLS.KeyFile}
	cfg.Token = entraToken(nil)
	return cfg, err
}

func amqp10Source(c config.Consumer, o *sourceOptions) (consumer.Client, error) {
	queue, shared, sessions := o.text("queue"), o.enabled("shared"), o.number("sessions")
	lifted := o.enabled("delivery_limit_lifted")
	server, err := amqp10Config(c.From.Broker(), o.rest)
	if err != nil {
		return nil, err
	}
	return source.New(source.Config{
		URL: server.URL, URLFile: server.URLFile, PasswordFile: server.PasswordFile, Token: server.Token, SASL: server.SASL,
		TLS: source.TLS(server.TLS), Name: server.Name, ConnectTimeout: server.ConnectTimeout,
		Queue: queue, Shared: shared, Sessions: sessions, DeliveryLimitLifted: lifted,
	})
}

// serviceBusScope has two slashes, because the name of the resource ends in one.
const serviceBusScope = "https://servicebus.azure.net//.default"

// entraToken gets tokens for Service Bus from the Azure SDK's default chain. The chain is not
// consulted before a token is needed, so never if the URL has a key.
func entraToken(options *azidentity.DefaultAzureCredentialOptions) func(context.Context) (string, time.Time, error) {
	chain := sync.OnceValues(func() (*azidentity.DefaultAzureCredential, error) {
		return azidentity.NewDefaultAzureCredential(options)
	})
	return func(ctx context.Context) (string, time.Time, error) {
		credential, err := chain()
		if err != nil {
			return "", time.Time{}, err
		}
		token, err := credential.GetToken(ctx, policy.TokenRequestOptions{Scopes: []string{serviceBusScope}})
		return token.Token, token.ExpiresOn, err
	}
}
