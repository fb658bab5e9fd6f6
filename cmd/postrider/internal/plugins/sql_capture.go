package plugins

import (
	"context"
	"fmt"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/relay"
)

// Capturer is a connection that can capture tables, if its kind of database has [config.CapturedTables].
type Capturer interface {
	Capture() (*capture.Database, error)
}

func (c *sqlConn) Capture() (*capture.Database, error) {
	return capture.New(c.db, c.driver.dialect, c.names)
}

// KafkaConfig returns the settings of a broker that is known to be Kafka.
func KafkaConfig(b config.Broker) (kafka.Config, error) {
	options, err := b.AllOptions()
	if err != nil {
		return kafka.Config{}, err
	}
	return kafkaConfig(b, options)
}

// captureChecker adds the check of the triggers to those of the server.
type captureChecker struct {
	doctor.Checker
	conn *sqlConn
}

func (c captureChecker) Checks(d doctor.Database) ([]doctor.Check, error) {
	checks, err := c.Checker.Checks(d)
	if err != nil || len(c.conn.cfg.Capture) == 0 {
		return checks, err
	}
	db, err := c.conn.Capture()
	run := func(ctx context.Context) (doctor.Findings, error) {
		return db.Coverage().Examine(ctx, c.conn.cfg.Capture)
	}
	return append(checks, doctor.Check{Name: "capture", Run: run}), err
}

// captureGuard keeps the outbox for as long as a trigger writes to it.
type captureGuard struct {
	dbapi.Migrator
	conn *sqlConn
}

func (g captureGuard) Down(ctx context.Context) ([]string, error) {
	if db, unsupported := g.conn.Capture(); unsupported == nil {
		tables, err := db.Captured(ctx)
		if err != nil {
			return nil, err
		}
		if len(tables) > 0 {
			return nil, relay.Hint(fmt.Errorf("table %s is captured, and its inserts would fail without the outbox", tables[0]), `run "postrider capture remove" first`)
		}
	}
	return g.Migrator.Down(ctx)
}
