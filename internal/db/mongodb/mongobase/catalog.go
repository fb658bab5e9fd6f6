package mongobase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/stored/protocol"
	"github.com/postrider/postrider/relay/driver"
)

// Format is the document of the collection Version.
type Format struct {
	Version int `bson:"version"`
	// Outbox identifies the outbox. The first migration chooses it.
	Outbox bson.ObjectID `bson:"outbox"`
	// Protocol is the highest whose relays have converted the outbox: see package protocol.
	Protocol int `bson:"lowest_release,omitempty"`
	// OrderedSince is when the outbox was upgraded to schema 9, or zero if it has never had an earlier one.
	// The events that were delivered until then are ordered by seq.
	OrderedSince time.Time `bson:"ordered_since,omitempty"`
	// Hidden is the version while Version is 1000, as it can be until that conversion.
	Hidden int `bson:"fenced_version,omitempty"`
}

const formatID = "format"

// TheFormat matches the document of the collection Version.
func TheFormat() bson.M { return bson.M{"_id": formatID} }

// Check returns a [errclass.Misconfigured] error if this release cannot use the collections.
func (f Format) Check() error {
	switch {
	case f.Version < 1:
		return refuse(MigrateUp, "the collections of the outbox have no version")
	case f.Version > FormatVersion:
		return refuse("use a newer release", "collections of version %d are too new for this release", f.Version)
	}
	return protocol.Check(f.Protocol)
}

// Format reads the version of the collections, which is 0 before the first migration.
func (db *DB) Format(ctx context.Context) (f Format, err error) {
	doc, err := db.Version.FindOne(ctx, TheFormat()).Raw()
	if errors.Is(err, mongo.ErrNoDocuments) {
		return Format{}, nil
	}
	if err != nil {
		return f, err
	}
	return DecodeFormat(doc)
}

// DecodeFormat reads the document of the collection Version.
func DecodeFormat(doc bson.Raw) (f Format, err error) {
	err = bson.Unmarshal(doc, &f)
	f.Version = cmp.Or(f.Hidden, f.Version)
	return f, err
}

// storedFormat is Format for a migration, which must not change the collections of a later release.
func (db *DB) storedFormat(ctx context.Context, c catalog) (Format, error) {
	if _, exists := c[db.Version.Name()]; !exists {
		return Format{}, nil
	}
	f, err := db.Format(ctx)
	if err == nil && f.Version > FormatVersion {
		err = refuse("use a newer release", "collections of version %d are newer than this release", f.Version)
	}
	return f, err
}

// Check returns a [errclass.Misconfigured] error if a relay cannot work on the collections, and
// findings for what only weakens them. It needs the privileges listCollections and listIndexes.
func (db *DB) Check(ctx context.Context) (Format, []driver.Finding, error) {
	if _, err := OutboxShard(ctx, db); err != nil {
		return Format{}, nil, err
	}
	indexes := surveyIndexes(db)
	catalog, err := db.catalog(ctx)
	if err == nil {
		err = catalog.check(ctx, indexes, db.relayLayouts())
	}
	if err != nil {
		return Format{}, nil, err
	}
	findings, err := indexes.harmful(ctx)
	if err != nil {
		return Format{}, nil, err
	}
	if catalog[db.Outbox.Name()].isOutdated() {
		return Format{}, nil, refuse(MigrateUp, "collection %q has the validator of an earlier release", db.Outbox.Name())
	}
	if !catalog[db.Outbox.Name()].guarded() {
		findings = append(findings, driver.Finding{
			Problem: fmt.Sprintf("the validator of collection %q is missing or was changed, so it may accept malformed events", db.Outbox.Name()),
			Hint:    MigrateUp,
		})
	}
	format, err := db.Format(ctx)
	if err == nil {
		err = format.Check()
	}
	return format, findings, err
}

// catalog has the collections of a database by name.
type catalog map[string]collection

type collection struct {
	Name    string `bson:"name"`
	Type    string `bson:"type"`
	Options struct {
		ViewOn    string     `bson:"viewOn"`
		Pipeline  []bson.Raw `bson:"pipeline"`
		Capped    bool       `bson:"capped"`
		Collation struct {
			Locale string `bson:"locale"`
		} `bson:"collation"`
		Validator struct {
			Schema struct {
				Title       string `bson:"title"`
				Description string `bson:"description"`
				// Only an event's validator has these fields.
				Properties struct {
					Attempts bson.Raw
					FirstID  bson.Raw `bson:"first_id"`
				} `bson:"properties"`
			} `bson:"$jsonSchema"`
		} `bson:"validator"`
		Level  string `bson:"validationLevel"`
		Action string `bson:"validationAction"`
	} `bson:"options"`
}

func (db *DB) catalog(ctx context.Context) (catalog, error) {
	names := []string{db.Health.Name()}
	for _, l := range slices.Concat(db.outboxLayouts(), db.inboxLayouts()) {
		names = append(names, l.Name())
	}
	cursor, err := db.ListCollections(ctx, bson.M{"name": bson.M{"$in": names}})
	all, err := All[collection](ctx, cursor, err)
	if err != nil {
		return nil, err
	}
	c := catalog{}
	for _, one := range all {
		c[one.Name] = one
	}
	return c, nil
}

func (c collection) ours() bool { return c.Options.Validator.Schema.Title == title }

// guarded reports whether our validator is in force.
func (c collection) guarded() bool {
	enforced := c.Options.Level == "moderate" && c.Options.Action != "warn"
	return c.ours() && !c.isOutdated() && c.Options.Validator.Schema.Description != closing && enforced
}

// isOutdated reports whether the collection has our validator of events, but without its newest field.
func (c collection) isOutdated() bool {
	fields := c.Options.Validator.Schema.Properties
	return c.ours() && fields.Attempts != nil && fields.FirstID == nil
}

func (c catalog) unguarded(layouts []layout) []layout {
	return slices.DeleteFunc(slices.Clone(layouts), func(l layout) bool { return c[l.Name()].guarded() })
}

// unfit returns an error for the properties of a collection that no migration can change.
func (c collection) unfit() error {
	const remedy = `if it is your application's, choose another database with "--schema"; otherwise stop the writers and relays, ` +
		`rename it, run "postrider migrate up", and copy its documents into the new collection`
	switch locale := c.Options.Collation.Locale; {
	case c.Type != "collection" || c.Options.Capped:
		return refuse(remedy, "%q is a view, a time series or a capped collection, which cannot keep events", c.Name)
	case locale != "" && locale != "simple":
		return refuse(remedy, "collection %q has the default collation %q, under which different keys can be equal", c.Name, locale)
	}
	return nil
}

// check returns a [errclass.Misconfigured] error for the first collection that is missing, unfit or
// without one of its indexes.
func (c catalog) check(ctx context.Context, indexes indexSurvey, layouts []layout) error {
	for _, l := range layouts {
		found, exists := c[l.Name()]
		if !exists {
			return errclass.Trouble(refuse(MigrateUp, "collection %q: not found in database %q", l.Name(), l.Database().Name()), noCollection.what)
		}
		if err := found.unfit(); err != nil {
			return err
		}
		missing, hidden, err := indexes.unusable(ctx, l)
		if err != nil {
			return err
		}
		if missing = append(missing, hidden...); len(missing) > 0 {
			return errclass.Trouble(refuse(missingIndex.hint, "collection %q lacks the index %q, or hides it", l.Name(), missing[0].Name), missingIndex.what)
		}
	}
	return nil
}

// admit returns an error if a migration must not touch a collection that exists. Our validator on
// an application's collection would refuse its inserts.
func (db *DB) admit(ctx context.Context, c catalog, m migration, migrated bool) error {
	for _, l := range m.layouts {
		found, exists := c[l.Name()]
		if !exists {
			continue
		}
		if err := found.unfit(); err != nil {
			return err
		}
		// The version vouches for the names that share its prefix. The outbox and the inbox can have any.
		if found.ours() || migrated && m.version == 1 && l.Collection != db.Outbox {
			continue
		}
		if ours, err := l.recognize(ctx, db); err != nil {
			return err
		} else if !ours {
			return refuse(m.otherNames+", or drop that collection if it is empty and unused", "collection %q exists, and is not one of Postrider's", l.Name())
		}
	}
	return nil
}

// recognize reports whether a collection has all our indexes, or a document in our format.
func (l layout) recognize(ctx context.Context, db *DB) (bool, error) {
	if missing, _, err := surveyIndexes(db).unusable(ctx, l); err != nil || len(l.indexes) > 0 && len(missing) == 0 {
		return err == nil, err
	}
	sample := bson.A{bson.M{"$limit": 100}, bson.M{"$match": bson.M{"$jsonSchema": l.validator["$jsonSchema"]}}, bson.M{"$project": bson.M{"_id": 1}}}
	cursor, err := l.Aggregate(ctx, sample, options.Aggregate().SetBatchSize(101))
	if err != nil {
		return false, err
	}
	defer cursor.Close(ctx) //nolint:errcheck // it has been read
	return cursor.Next(ctx), cursor.Err()
}
