package endtoend

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/consumer"
	kafkaclient "github.com/postrider/postrider/consumer/kafka"
	natsclient "github.com/postrider/postrider/consumer/nats"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/store/mysql"
	"github.com/postrider/postrider/store/postgres"
)

const accounts = 12

// bank says where the parts of a system find each other.
type bank struct {
	Source, Broker, Mirror string // URLs
	Topic, Group           string
}

func (b bank) onKafka() bool { return strings.HasPrefix(b.Broker, "kafka") }

func connect(url string) (*sql.DB, outbox.Dialect, error) {
	if !strings.HasPrefix(url, "mysql") {
		db, err := sql.Open("pgx", url)
		return db, outbox.Postgres, err
	}
	cfg, err := mysql.ParseURL(url)
	if err != nil {
		return nil, "", err
	}
	cfg.MultiStatements = true
	db, err := sql.Open("mysql", cfg.FormatDSN())
	return db, outbox.MySQL, err
}

// transfer moves money between two accounts, with an event for each, and ends its
// transaction by end.
func transfer(ctx context.Context, db *sql.DB, w *outbox.Writer, end func(*sql.Tx) error) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	amount := 1 + rand.N(100)
	for _, account := range []int{rand.N(accounts / 2), accounts/2 + rand.N(accounts/2)} { // ascending: no deadlock
		amount = -amount
		e := outbox.Event{Topic: "accounts", Type: "booked", Key: strconv.Itoa(account), Payload: fmt.Append(nil, amount)}
		if err := tx.QueryRowContext(ctx, `UPDATE accounts SET balance = balance + $2, version = version + 1 WHERE id = $1 RETURNING version`,
			account, amount).Scan(&e.SubjectVersion); err != nil {
			return err
		}
		if err := w.Write(ctx, tx, e); err != nil {
			return err
		}
	}
	return end(tx)
}

// relay runs a relay with the rest of cfg until ctx ends.
func (b bank) relay(ctx context.Context, cfg spec.Config) error {
	store, err := postgres.New(postgres.Config{URL: b.Source})
	if err != nil {
		return err
	}
	defer store.Close()
	var broker driver.Broker
	if b.onKafka() {
		broker, err = kafka.New(kafka.Config{URL: b.Broker, CreateTopic: true, Topic: kafka.Topic{Partitions: 3}})
	} else {
		broker, err = nats.New(nats.Config{URL: b.Broker, CreateStream: true})
	}
	if err != nil {
		return err
	}
	defer broker.Close(context.WithoutCancel(ctx))
	cfg.Databases = []spec.Database{{Name: "bank", Store: store}}
	cfg.Brokers, cfg.Routes = map[string]driver.Broker{"default": broker}, []spec.Route{{Destination: b.Topic}}
	r, err := relay.New(cfg)
	if err != nil {
		return err
	}
	return r.Run(ctx)
}

// consume runs a consumer with the rest of cfg until ctx ends.
func (b bank) consume(ctx context.Context, cfg consumer.Config, apply func(context.Context, *sql.Tx, consumer.Event) error) error {
	db, dialect, err := connect(b.Mirror)
	if err != nil {
		return err
	}
	defer db.Close()
	client, disconnect, err := b.client()
	if err != nil {
		return err
	}
	defer disconnect()
	cfg.Name, cfg.Client, cfg.Dialect, cfg.Handler, cfg.Concurrency = "mirror", client, dialect, consumer.SQL(db, apply), 4
	db.SetMaxIdleConns(cfg.Concurrency)
	c, err := consumer.New(cfg)
	if err != nil {
		return err
	}
	return errors.Join(c.Run(ctx), client.Close(context.WithoutCancel(ctx)))
}

func (b bank) client() (_ consumer.Client, disconnect func(), _ error) {
	if b.onKafka() {
		c, err := kafkaclient.New(kafkaclient.Config{
			Connect: kafka.Config{URL: b.Broker}.ClientOptions, Group: b.Group, Topics: []string{b.Topic}, SessionTimeout: 6 * time.Second,
		})
		return c, func() {}, err
	}
	conn, err := natsgo.Connect(b.Broker, natsgo.MaxReconnects(-1), natsgo.Timeout(patience))
	if err != nil {
		return nil, nil, err
	}
	js, err := jetstream.New(conn)
	if err != nil {
		return nil, nil, err
	}
	c, err := natsclient.New(natsclient.Config{JetStream: js, Stream: b.Topic, Consumer: b.Group, AckWait: 3 * time.Second})
	return c, conn.Close, err
}

// book is not idempotent and refuses nothing: an event that comes twice, early or never
// leaves the mirror different from the source.
func book(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
	_, err := tx.ExecContext(ctx, fmt.Sprintf(`UPDATE accounts SET out_of_order = out_of_order + CASE WHEN version + 1 = %d THEN 0 ELSE 1 END,
		version = version + 1, balance = balance + %s WHERE id = %s`, e.SubjectVersion, e.Payload, e.Key))
	return err
}
