package inboxdocs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/db/mongodb/mongoapp"
	"github.com/postrider/postrider/internal/receive/inboxdb"
)

// # Dead letters
//
// A broker's message can be larger than a document, in its payload or in its headers. The BSON of
// such a letter is cut into further documents {_id: {consumer, event, part}, data, died_at}, which
// are numbered from 0. The letter's own document then has a summary and the number of parts.

const (
	partSize    = 8 << 20
	summaryText = 1024 // the most bytes of a topic, key or type in a summary
)

func (t *transaction) dead() *mongo.Collection { return t.db.Collection(t.inbox.name + "_dead") }

func (t *transaction) byPart(id string, part int64) bson.M {
	return bson.M{"_id": append(eventID(t.cfg.Consumer, id), bson.E{Key: "part", Value: part})}
}

func partsOf(letter bson.Raw) int64 {
	n, _ := letter.Lookup("parts").AsInt64OK()
	return n
}

func summary(d inboxdb.DeadLetter, text func(string) string) bson.D {
	return bson.D{
		{Key: "topic", Value: text(d.Topic)},
		{Key: "key", Value: text(d.Key)},
		{Key: "type", Value: text(d.Type)},
		{Key: "attempts", Value: int32(d.Attempts)},
		{Key: "class", Value: d.Class},
		{Key: "cause", Value: storable(d.Cause)},
	}
}

func (t *transaction) AddDead(ctx context.Context, d inboxdb.DeadLetter) error {
	own := byEvent(t.cfg.Consumer, d.ID)
	if err := t.dead().FindOne(t.in(ctx), own).Err(); !errors.Is(err, mongo.ErrNoDocuments) {
		return mongoapp.Conceal(err) // an existing letter stays
	}
	headers := make(map[string]string, len(d.Headers))
	for name, value := range d.Headers {
		headers[storable(name)] = storable(value)
	}
	whole, err := bson.Marshal(append(summary(d, storable),
		bson.E{Key: "content_type", Value: storable(d.ContentType)},
		bson.E{Key: "headers", Value: mongoapp.Headers(headers)},
		bson.E{Key: "payload", Value: mongoapp.Payload(d.Payload)}))
	if err != nil {
		return err
	}
	if len(whole) <= mongoapp.MaxDocument {
		return t.putDead(ctx, own, bson.Raw(whole))
	}
	var parts int64
	for data := range slices.Chunk(whole, partSize) {
		if err := t.putDead(ctx, t.byPart(d.ID, parts), bson.M{"data": bson.Binary{Data: data}}); err != nil {
			return err
		}
		parts++
	}
	short := summary(d, func(s string) string { return errclass.CleanText(s, summaryText) })
	return t.putDead(ctx, own, append(short, bson.E{Key: "parts", Value: parts}))
}

// putDead creates or replaces a document, and adds the server's time.
func (t *transaction) putDead(ctx context.Context, filter bson.M, fields any) error {
	stamped := bson.M{"$mergeObjects": bson.A{bson.M{"$literal": fields}, bson.M{"_id": "$_id", "died_at": "$$NOW"}}}
	_, err := t.dead().UpdateOne(t.in(ctx), filter, bson.A{bson.M{"$replaceWith": stamped}}, upsert())
	return mongoapp.Conceal(err)
}

// storable replaces the bytes that BSON forbids in a field name, and that other drivers cannot read.
func storable(s string) string {
	return strings.ReplaceAll(strings.ToValidUTF8(s, "\uFFFD"), "\x00", "\uFFFD")
}

func (t *transaction) FindDead(ctx context.Context, id string) (inboxdb.Message, error) {
	doc, err := t.dead().FindOne(t.in(ctx), byEvent(t.cfg.Consumer, id)).Raw()
	if errors.Is(err, mongo.ErrNoDocuments) {
		return inboxdb.Message{}, inboxdb.ErrNotDead
	}
	if err == nil && partsOf(doc) > 0 {
		doc, err = t.joinParts(ctx, id, partsOf(doc))
	}
	var letter struct {
		Topic       string
		ContentType string `bson:"content_type"`
		Headers     map[string]string
		Payload     *bson.Binary
	}
	if err == nil {
		err = bson.Unmarshal(doc, &letter)
	}
	m := inboxdb.Message{Topic: letter.Topic, ContentType: letter.ContentType, Headers: letter.Headers}
	if letter.Payload != nil {
		m.Payload = append([]byte{}, letter.Payload.Data...)
	}
	return m, err
}

func (t *transaction) joinParts(ctx context.Context, id string, parts int64) (whole bson.Raw, _ error) {
	for part := range parts {
		doc, err := t.dead().FindOne(t.in(ctx), t.byPart(id, part)).Raw()
		if err != nil {
			return nil, fmt.Errorf("part %d of the dead letter: %w", part, err)
		}
		_, data, _ := doc.Lookup("data").BinaryOK()
		whole = append(whole, data...)
	}
	return whole, nil
}

func (t *transaction) RemoveDead(ctx context.Context, id string) error {
	doc, err := t.dead().FindOneAndDelete(t.in(ctx), byEvent(t.cfg.Consumer, id)).Raw()
	if errors.Is(err, mongo.ErrNoDocuments) {
		return inboxdb.ErrNotDead
	}
	if err != nil {
		return err
	}
	for part := range partsOf(doc) {
		if _, err := t.dead().DeleteOne(t.in(ctx), t.byPart(id, part)); err != nil {
			return err
		}
	}
	return nil
}
