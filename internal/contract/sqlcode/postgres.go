package sqlcode

import "errors"

// states has SQLSTATEs and their prefixes. The longest match counts.
var states = map[string]Kind{
	"08": Disconnected, "08P01": ProtocolViolation, "0A000": Unsupported, "22P02": WrongType, "23514": CheckFailed,
	"25006": ReadOnly, "25P03": IdleTimeout, "25P04": TransactionTimeout,
	"26000": LostStatement, "28": LoginRefused, "2BP01": Dependents, "3D000": NoDatabase, "3F000": NoSchema,
	"40": Conflict, "40001": Serialization, "40P01": Deadlock,
	"42501": Denied, "42601": Syntax, "42703": NoColumn, "42704": NoObject, "42883": NoFunction, "42P01": NoTable,
	"42804": WrongType, "42846": WrongType, "42P18": WrongType, "42P05": LostStatement,
	"53": NoResources, "53100": DiskFull, "53300": NoConnectionLeft, "53400": LimitReached,
	"54000": TooLarge, "55P03": LockTimeout,
	"57": Interrupted, "57014": Timeout, "57P": Stopping, "58": ServerFailure,
	"P0001": Raised, "XX": StorageFailure, "XX000": Internal,
}

// Postgres returns the kind of an error of pgx or lib/pq.
func Postgres(err error) Kind {
	if state := PostgresState(err); state != "" {
		return ofState(state)
	}
	return None
}

// PostgresState returns the SQLSTATE of an error of pgx or lib/pq, or "".
func PostgresState(err error) string {
	var coded interface{ SQLState() string }
	if errors.As(err, &coded) {
		return coded.SQLState()
	}
	return ""
}

func ofState(state string) Kind {
	for n := len(state); n >= 2; n-- {
		if kind, ok := states[state[:n]]; ok {
			return kind
		}
	}
	return Other
}
