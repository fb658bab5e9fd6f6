package mongobase

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/auth"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/description"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/topology"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// MigrateUp is the remedy for a missing collection, index or validator.
const MigrateUp = `run "postrider migrate up"`

var errNotPrimary = errors.New("the server is not the primary of its replica set")

// Codes of the server's errors that decide what is done next.
const (
	CodeBadValue        = 2
	CodeUnauthorized    = 13
	CodeLoginRefused    = 18
	CodeLockTimeout     = 24
	CodeNoCollection    = 26
	CodeNamespaceExists = 48
	CodeWriteConflict   = 112
	CodeInvalidDocument = 121
	CodeNoTransaction   = 251
	CodeDatabaseMoves   = 319
	CodeDuplicateKey    = 11000
	CodeInterrupted     = 11601
	CodeNoSpace         = 14031

	codeOtherCollection = 361 // CollectionUUIDMismatch
)

// HasCode reports whether the server answered with one of the codes.
func HasCode(err error, codes ...int) bool { return slices.Contains(codes, Code(err)) }

// Code returns the code of the server's first error, or 0. For an error of Atlas, it returns the
// code that a plain server has for the same cause, if there is one.
func Code(err error) int {
	if cause, ok := atlasCauseOf(err); ok {
		return cause.code
	}
	code, _ := sentCode(err)
	return code
}

// sentCode returns the code as it was sent, and the error in the chain that has the server's message.
func sentCode(err error) (code int, source error) {
	if e, ok := errors.AsType[mongo.ServerError](err); ok && len(e.ErrorCodes()) > 0 {
		return e.ErrorCodes()[0], e
	}
	if e, ok := errors.AsType[driver.Error](err); ok { // as a failed login has it
		return int(e.Code), e
	}
	return 0, err
}

func refuse(hint, format string, args ...any) error {
	return errclass.Misconfigured(errclass.Hint(fmt.Errorf(format, args...), hint))
}

type trouble struct{ what, hint string }

var (
	loginRefused = trouble{"database: login refused", "check the user, the password and authSource, which is the URL's database by default"}
	noPrimary    = trouble{"database: no primary", "check that most members of the replica set run, and that the URL has no directConnection to a secondary"}
	unreachable  = trouble{"database unreachable", "check that the replica set has a primary, that the URL's replicaSet and tls are right, and that this host can reach the members under the names in rs.conf(); for one member behind a port mapping, add directConnection=true to the URL"}
	notInitiated = trouble{noPrimary.what, "the server belongs to no replica set yet: if it is new, run rs.initiate() on it once"}
	tooSlow      = trouble{"database: no answer in time", "check rs.status() for members that are down or behind, and db.currentOp() for what is slow"}
	locked       = trouble{"database: locked", "look for a transaction that stays open, or for an index build, with db.currentOp()"}
	noSpace      = trouble{"database: no space left", "free disk space, or shorten the retention"}
	missingIndex = trouble{"database: missing index", MigrateUp + ", unless a restore is still running"}
	noCollection = trouble{"database: missing collection", missingIndex.hint}
)

var troubles = map[int]trouble{
	CodeUnauthorized:    {"database: missing right", `check that the URL has a user, and run "postrider grants"`},
	CodeLoginRefused:    loginRefused,
	CodeNoCollection:    {noCollection.what, MigrateUp},
	codeOtherCollection: noCollection,
	CodeLockTimeout:     locked,
	CodeWriteConflict:   locked,
	50:                  tooSlow,                                                                                                                // MaxTimeMSExpired
	64:                  tooSlow,                                                                                                                // WriteConcernTimeout
	262:                 tooSlow,                                                                                                                // ExceededTimeLimit
	91:                  noPrimary,                                                                                                              // ShutdownInProgress
	133:                 noPrimary,                                                                                                              // FailedToSatisfyReadPreference, from a router
	189:                 noPrimary,                                                                                                              // PrimarySteppedDown
	10107:               noPrimary,                                                                                                              // NotWritablePrimary
	11600:               noPrimary,                                                                                                              // InterruptedAtShutdown
	11602:               noPrimary,                                                                                                              // InterruptedDueToReplStateChange
	13435:               noPrimary,                                                                                                              // NotPrimaryNoSecondaryOk
	13436:               noPrimary,                                                                                                              // NotPrimaryOrSecondary
	13297:               {"database: statement refused", "a database of this name exists in another letter case: spell it the same in the URL"}, // DatabaseDifferCase
	CodeDatabaseMoves:   {locked.what, "movePrimary refuses writes to unsharded collections: wait until it has finished"},
	CodeNoSpace:         noSpace,
}

// Wrap says what was being done, what the error means, and what to do next. It replaces the
// server's message, which can quote a document or a whole command. Wrap(what, nil) is nil.
func Wrap(what string, err error) error {
	if err == nil {
		return nil
	}
	t := troubleOf(err)
	err = fmt.Errorf("%s: %w", what, plain(err))
	if t.hint != "" && errclass.HintOf(err) == "" {
		err = errclass.Hint(err, t.hint)
	}
	if t.what == "" {
		return err
	}
	return errclass.Trouble(err, t.what)
}

func troubleOf(err error) trouble {
	if cause, ok := atlasCauseOf(err); ok {
		return cause.trouble
	}
	selection, selecting := errors.AsType[topology.ServerSelectionError](err)
	switch code := Code(err); {
	case troubles[code].what != "":
		return troubles[code]
	case errors.Is(err, ErrNoCollection):
		return noCollection
	case lacksIndex(err):
		return missingIndex
	case IsLoginRefused(err):
		return loginRefused
	case code != 0:
		return trouble{what: "database: statement refused"}
	case errors.Is(err, errNotPrimary):
		return noPrimary
	case slices.ContainsFunc(selection.Desc.Servers, func(s description.Server) bool { return s.Kind == description.ServerKindRSGhost }):
		return notInitiated
	case slices.ContainsFunc(selection.Desc.Servers, func(s description.Server) bool { return isAtlas(string(s.Addr)) }):
		return atlasAway
	case selecting:
		return unreachable
	case errors.Is(err, context.DeadlineExceeded), mongo.IsTimeout(err):
		return tooSlow
	case mongo.IsNetworkError(err):
		return unreachable
	}
	return trouble{}
}

// IsLoginRefused reports whether a connection failed at its login.
func IsLoginRefused(err error) bool {
	_, ok := errors.AsType[*auth.Error](err)
	return ok && !mongo.IsNetworkError(err) && !mongo.IsTimeout(err) || HasCode(err, CodeLoginRefused)
}

// lacksIndex recognizes a query whose hint names no index. Its code is that of any bad argument.
func lacksIndex(err error) bool {
	e, ok := errors.AsType[mongo.ServerError](err)
	return ok && e.HasErrorCodeWithMessage(CodeBadValue, "hint provided does not correspond to an existing index")
}

// plain replaces the text of a server's error with its code and name, and keeps the chain.
func plain(err error) error {
	e, ok := errors.AsType[mongo.ServerError](err)
	code, _ := sentCode(err)
	if !ok || code == 0 {
		return err
	}
	text := fmt.Sprintf("error %d of the server", code)
	if command, ok := errors.AsType[mongo.CommandError](err); ok && command.Name != "" {
		text += " (" + command.Name + ")"
	}
	switch cause, atlas := atlasCauseOf(err); {
	case atlas:
		text += ": " + cause.text
	case lacksIndex(err):
		text = "a collection lacks one of its indexes"
	case code == CodeInvalidDocument:
		text += ": the collection's validator refused a document"
	case code == CodeDuplicateKey:
		text += ": two documents have the same value in a unique index"
	}
	before, _, found := strings.Cut(err.Error(), e.Error()) // what the callers have added
	if found {
		text = before + text
	}
	return errclass.Reword(err, text)
}
