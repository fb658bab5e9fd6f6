package mongobase

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
)

// # The version fence
//
// While an outbox has a record of branches, its format has the version 1000, and the true one in
// the field fenced_version. A release without branches therefore refuses the outbox.

const (
	fenceVersion = 1000
	fencedField  = "fenced_version"
)

// TheFormat matches the document of the collection Version.
func TheFormat() bson.M { return bson.M{"_id": formatID} }

// Unfenced returns the format with its true version. doc is the document that f was read from.
func (f Format) Unfenced(doc bson.Raw) Format {
	if version, ok := doc.Lookup(fencedField).AsInt64OK(); ok && f.Version == fenceVersion {
		f.Version, f.Fenced = int(version), true
	}
	return f
}

// SetFence raises or lowers the fence, in the transaction that has read f. It writes even if
// nothing changes, so that of two such transactions only one commits.
func SetFence(ctx context.Context, db *DB, f Format, stands bool) error {
	if err := f.Check(); err != nil {
		return err
	}
	update := bson.M{"$set": bson.M{"version": f.Version}, "$unset": bson.M{fencedField: ""}}
	if stands {
		update = bson.M{"$set": bson.M{"version": fenceVersion, fencedField: f.Version}}
	}
	update["$inc"] = bson.M{"transactions": int64(1)}
	_, err := db.Version.UpdateOne(ctx, TheFormat(), update)
	if HasCode(err, CodeUnauthorized) {
		return FenceDenied(db)
	}
	return err
}

// FenceDenied is the error for a user who may not write the fence.
func FenceDenied(db *DB) error {
	return refuse(`run "postrider grants"`, "collection %q: the user lacks the action update, which branches need", db.Version.Name())
}

// MaySetFence tries the update on no document. ctx must not be that of a transaction.
func MaySetFence(ctx context.Context, db *DB) (bool, error) {
	_, err := db.Version.UpdateOne(ctx, bson.M{"_id": bson.M{"$in": bson.A{}}}, bson.M{"$unset": bson.M{fencedField: ""}})
	if HasCode(err, CodeUnauthorized) {
		return false, nil
	}
	return err == nil, err
}
