package connect

import (
	"context"
	"errors"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium"
	"github.com/postrider/postrider/cmd/postrider/internal/exit"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/relay"
)

// Capture is an open database that can capture tables.
type Capture struct {
	*Connection
	Triggers *capture.Database
}

// OpenCapture is Open for the commands that work on captured tables.
func (c Connector) OpenCapture(ctx context.Context, d config.Database) (*Capture, error) {
	_, plugin, err := c.PluginOf(d)
	if err != nil {
		return nil, err
	}
	if err := plugin.Require(config.CapturedTables); err != nil {
		return nil, exit.Mistake(err)
	}
	db := &Capture{}
	if db.Connection, err = c.Open(ctx, d, false); err != nil {
		return nil, err
	}
	capturer, err := Optional[plugins.Capturer](db.Connection, config.CapturedTables)
	if err == nil {
		db.Triggers, err = capturer.Capture()
	}
	if err != nil {
		db.Close() //nolint:errcheck // it was not used
		return nil, err
	}
	return db, nil
}

// CheckRouters refuses triggers whose events the routers would encode wrongly.
func (db *Capture) CheckRouters(ctx context.Context, cfg *config.Config, tables []config.Capture) error {
	for _, b := range cfg.Brokers {
		if len(b.Debezium) == 0 || !cfg.Feeds(db.Cfg, b) {
			continue
		}
		encoder, err := debezium.NewEncoder(b.Debezium)
		if err != nil {
			return exit.Mistake(err)
		}
		for _, c := range tables {
			columns, err := db.Triggers.ColumnsOf(ctx, c)
			if err != nil {
				return err
			}
			if err := encoder.Check(c, columns); err != nil {
				return exit.Wrong("broker %q, setting debezium: %w", b.Name, err)
			}
		}
	}
	return nil
}

// CheckTriggers returns an error unless the triggers are as configured. It also returns when capture began.
func (db *Capture) CheckTriggers(ctx context.Context) (time.Time, error) {
	selected, err := db.Triggers.Coverage().Select(ctx, db.Cfg.Capture)
	if err != nil {
		return time.Time{}, err
	}
	if len(selected.Unlisted) > 0 {
		return time.Time{}, selected.WhyUnlisted(selected.Unlisted[0])
	}
	findings, err := db.Triggers.Check(ctx, selected.Tables)
	if len(findings) > 0 {
		err = relay.Hint(errors.New(findings[0].Problem), findings[0].Hint)
	}
	if err != nil {
		return time.Time{}, err
	}
	return db.Triggers.Coverage().Begun(ctx, selected)
}
