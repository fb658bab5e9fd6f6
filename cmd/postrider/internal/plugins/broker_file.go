package plugins

import (
	"io"

	"github.com/postrider/postrider/broker/file"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

func newFile(b config.Broker, options map[string]string, stdout io.Writer) (relay.Broker, error) {
	text, err := b.Connect()
	if err != nil {
		return nil, err
	}
	cfg, err := file.Parse(text, options, stdout)
	if err != nil {
		return nil, err
	}
	return file.New(cfg)
}
