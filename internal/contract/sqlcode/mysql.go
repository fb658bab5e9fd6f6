package sqlcode

import (
	"cmp"
	"regexp"
	"strconv"
)

// numbers has the errors of MySQL and MariaDB, most of which share the SQLSTATE HY000 or 42000.
var numbers = map[uint16]Kind{
	1205: LockTimeout, 1213: Deadlock, 1020: Conflict, 3058: Deadlock, 3101: Conflict,
	1045: LoginRefused, 1130: LoginRefused, 1698: LoginRefused, 1040: NoConnectionLeft, 1203: NoConnectionLeft,
	1226: LimitReached, 1021: DiskFull, 1114: DiskFull, 1037: NoResources, 1041: NoResources,
	1969: Timeout, 3024: Timeout, 1317: Interrupted, 1290: ReadOnly, 1792: ReadOnly, 1836: ReadOnly,
	1053: Stopping, 1927: Disconnected, 3169: Disconnected, 4031: IdleTimeout,
	1142: Denied, 1143: Denied, 1370: Denied, 1044: DatabaseDenied, 1227: GlobalDenied,
	1049: NoDatabase, 1146: NoTable, 1054: NoColumn, 1305: NoFunction, 1364: NoDefault, 1141: NoObject,
	1064: Syntax, 1267: WrongType, 1235: Unsupported, 1105: Internal,
	3819: CheckFailed, 4025: CheckFailed, 1366: BadValue, 1172: SeveralRows, 1242: SeveralRows, 1643: Raised, 1644: Raised,
	// What no stored function may do, a definer that is gone, and ambiguous or miscounted columns.
	1321: BadFunction, 1336: BadFunction, 1415: BadFunction, 1418: BadFunction, 1422: BadFunction, 1442: BadFunction,
	1449: BadFunction, 1052: BadFunction, 1136: BadFunction, 1222: BadFunction, 1241: BadFunction,
	// The storage engine, a corrupt index, a refused commit, and locks that it cannot give.
	1030: StorageFailure, 1034: StorageFailure, 1180: StorageFailure, 1296: StorageFailure, 1297: StorageFailure,
	1712: StorageFailure, 1206: StorageFailure, 3572: StorageFailure,
}

// MySQL returns the kind of an error number. The SQLSTATE, unless it is empty, decides for a
// SIGNAL and for a number that the table lacks.
func MySQL(number uint16, state string) Kind {
	kind, byState := numbers[number], ofState(state)
	switch {
	case number == 0:
		return None
	case kind == Raised && byState != Other:
		return byState
	}
	return cmp.Or(kind, byState)
}

var mysqlText = regexp.MustCompile(`Error (\d+) \((\w{5})\)`)

// mysqlError reads the message, because the driver's errors have no method that returns their codes.
func mysqlError(err error) (number uint16, state string) {
	if err != nil {
		if match := mysqlText.FindStringSubmatch(err.Error()); match != nil {
			n, _ := strconv.ParseUint(match[1], 10, 16)
			return uint16(n), match[2]
		}
	}
	return 0, ""
}
