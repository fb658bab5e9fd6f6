package plugins

import (
	"bufio"
	"context"
	"io"
	"os"

	"github.com/postrider/postrider/broker/file"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// scratchFile is a file beside the broker's.
func scratchFile(_ context.Context, b config.Broker, _ map[string]string, name string) (Scratch, error) {
	url, err := b.Connect()
	if err != nil {
		return Scratch{}, err
	}
	cfg, err := file.Parse(url, nil, io.Discard)
	if err != nil {
		return Scratch{}, err
	}
	if info, err := os.Stat(cfg.Path); err == nil && !info.Mode().IsRegular() { // such as /dev/null
		return Scratch{Remove: func() {}}, nil
	}
	url, cfg.Path = url+"."+name, cfg.Path+"."+name
	f, err := os.Create(cfg.Path)
	if err != nil {
		return Scratch{}, err
	}
	read := func(_ context.Context, each func([]byte)) error {
		lines := bufio.NewScanner(f)
		for lines.Scan() {
			// A kill can tear a line, which was not accepted then and comes again.
			if line, err := file.ParseLine(lines.Bytes()); err == nil {
				each(line.Body())
			}
		}
		return lines.Err()
	}
	return Scratch{url: url, Read: read, Remove: func() {
		f.Close()           //nolint:errcheck // it was only read
		os.Remove(cfg.Path) //nolint:errcheck // left behind at worst; its name says what it is
	}}, nil
}
