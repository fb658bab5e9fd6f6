package file

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/postrider/postrider/broker/internal/options"
	"github.com/postrider/postrider/internal/conn/fileurl"
)

// Config says where the lines go. Exactly one of Path and Writer is needed.
type Config struct {
	// Path is the file. It is made where it is missing, not its folder.
	Path string
	// Writer takes the lines instead of a file. Each write holds whole lines.
	// It is not closed.
	Writer io.Writer
	// NoSync leaves out the sync before events count as accepted: a crash of
	// the machine may lose them. Default false.
	NoSync bool
	// Mode is the permissions of a newly created file. Default 0600, because events may be
	// confidential.
	Mode os.FileMode
}

// Parse makes a Config from "file:PATH" or "stdout:", which may carry options in
// a query ("file:events.jsonl?sync=false"), and from options by name: sync (true)
// and mode (0600, octal). stdout is where "stdout:" writes.
func Parse(rawURL string, options map[string]string, stdout io.Writer) (Config, error) {
	var c Config
	base, query, _ := strings.Cut(rawURL, "?")
	scheme, path, _ := strings.Cut(base, ":")
	switch scheme {
	case "stdout":
		c.Writer = stdout
	case "file":
		c.Path = fileurl.Path(path)
	default:
		return c, errors.New("file broker: url: neither file:PATH nor the word stdout with a colon")
	}
	err := c.options().Read("file broker", query, options)
	return c, err
}

func (c *Config) options() options.Set {
	return options.Set{
		// Syncs the file to disk before events count as delivered. Default true.
		"sync": func(v string) error {
			sync := true
			err := options.Bool(&sync)(v)
			c.NoSync = !sync
			return err
		},
		"mode": func(v string) error {
			mode, err := strconv.ParseUint(v, 8, 32)
			if err != nil || mode > 0o777 {
				return fmt.Errorf("%q: not permissions such as 0640", v)
			}
			c.Mode = os.FileMode(mode)
			return nil
		},
	}
}

func (c Config) validate() error {
	switch {
	case c.Path == "" && c.Writer == nil:
		return errors.New("file broker: path: missing")
	case c.Path != "" && c.Writer != nil:
		return errors.New("file broker: path and writer: only one of them")
	}
	return nil
}
