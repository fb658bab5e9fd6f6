package mongobase

import "strings"

// codeAtlas is the one code of all errors that come from Atlas itself and not from a server.
const codeAtlas = 8000

// atlasCause is one meaning of that code.
type atlasCause struct {
	phrase string // of Atlas's message, in lower case
	code   int    // of a plain server in the same case, or codeAtlas
	text   string // replaces the message, which can quote a command
	trouble
}

var (
	atlasLogin = trouble{loginRefused.what, "use a database user of the Atlas project, not an Atlas account, with its percent-encoded password and authSource=admin"}
	atlasTier  = trouble{"database: statement refused", "see Atlas's list of unsupported commands for the cluster's tier"}
	atlasAway  = trouble{unreachable.what, "check that this host's address is on the Atlas project's IP access list, and that the cluster is not paused"}
)

// atlasCauses are tried in order, and the last one matches every message.
var atlasCauses = []atlasCause{
	{"not allowed to do action", CodeUnauthorized, "the Atlas user lacks a privilege", troubles[CodeUnauthorized]},
	{"not authorized", CodeUnauthorized, "the Atlas user lacks a privilege", troubles[CodeUnauthorized]},
	{"authentication failed", CodeLoginRefused, "Atlas refused the login", atlasLogin},
	{"bad auth", CodeLoginRefused, "Atlas refused the login", atlasLogin},
	{"space quota", CodeNoSpace, "the cluster is over its space quota", trouble{noSpace.what, "delete data, shorten the retention, or choose a larger Atlas tier"}},
	{"cannot create a new collection", codeAtlas, "the cluster has reached its limit of collections", trouble{noSpace.what, "drop unused collections, or choose a dedicated Atlas tier"}},
	{"cmd_not_allowed", codeAtlas, "Atlas does not allow the command", atlasTier},
	{"not allowed", codeAtlas, "Atlas does not allow the command", atlasTier},
	{"", codeAtlas, "Atlas refused the command", trouble{atlasTier.what, "check the cluster's alerts in Atlas, and the limits of its tier"}},
}

// atlasCauseOf returns the meaning of an error of Atlas.
func atlasCauseOf(err error) (atlasCause, bool) {
	if code, source := sentCode(err); code == codeAtlas {
		message := strings.ToLower(source.Error())
		for _, cause := range atlasCauses {
			if strings.Contains(message, cause.phrase) {
				return cause, true
			}
		}
	}
	return atlasCause{}, false
}

// isAtlas reports whether a host, with or without a port, belongs to Atlas.
func isAtlas(address string) bool {
	host, _, _ := strings.Cut(strings.ToLower(address), ":")
	return strings.HasSuffix(host, ".mongodb.net") || strings.HasSuffix(host, ".mongodbgov.net")
}
