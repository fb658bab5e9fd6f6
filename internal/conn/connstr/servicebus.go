package connstr

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

var (
	// serviceBusString matches a connection string of Azure Service Bus, whose fields can be
	// in any order.
	serviceBusString   = regexp.MustCompile(`(?i)^(?:\w[\w ]*=[^;]*;\s*)*Endpoint\s*=`)
	serviceBusEndpoint = regexp.MustCompile(`(?i)^(?:sb://)?((?:[\w.-]+|\[[\w:]+\])(?::\d{1,5})?)/?$`)
	// serviceBusFields matches such a string that was copied without the name of its first field.
	serviceBusFields = regexp.MustCompile(`(?is)^sb(?:\+emulator)?://.*SharedAccess\w*\s*=`)
	// runOnValue matches a name or a base64 key that runs on into a comment, a quote or the next field.
	runOnValue = regexp.MustCompile(`[\s"']|=[^=]+=|(?i:SharedAccess\w*=)`)
)

// signatureUser is the user in the URL of a connection string with a SharedAccessSignature.
const signatureUser = "SharedAccessSignature"

// serviceBus rewrites a connection string as sb://KEY_NAME:KEY@HOST/ENTITY. The emulator, which
// has no TLS, gets the scheme sb+emulator. Options may follow the string after a "?".
func serviceBus(text string) (Parsed, error) {
	if control.MatchString(text) {
		return Parsed{}, errControl
	}
	text, query, _ := strings.Cut(text, "?")
	if strings.Contains(query, ";") {
		return Parsed{}, errors.New("the Service Bus connection string has a field after its options (write the ?option=value last)")
	}
	a, scheme := address{query: query}, "sb"
	var signature string
	var ignored bool
	for field := range strings.SplitSeq(text, ";") {
		name, value, ok := strings.Cut(field, "=")
		name, value = strings.ToLower(strings.TrimSpace(name)), strings.TrimSpace(value)
		switch {
		case name == "" && !ok:
		case !ok:
			return Parsed{}, errors.New("the Service Bus connection string has a field without = (copy it again from the portal)")
		case among(name, "sharedaccesskeyname sharedaccesskey entitypath") && runOnValue.MatchString(value):
			return Parsed{}, errors.New("a value in the Service Bus connection string has a space, a quote or another field in it (separate fields with ;)")
		case name == "endpoint":
			if m := serviceBusEndpoint.FindStringSubmatch(value); m != nil {
				a.hosts = m[1]
			}
		case name == "sharedaccesskeyname":
			a.user = value
		case name == "sharedaccesskey":
			a.password = value
		case name == "sharedaccesssignature":
			signature = value
		case name == "entitypath" && value != "":
			a.path = "/" + escape(value, "/")
		case name == "usedevelopmentemulator":
			emulator, err := strconv.ParseBool(value)
			if err != nil {
				return Parsed{}, errors.New("the field UseDevelopmentEmulator is neither true nor false")
			}
			if emulator {
				scheme = "sb+emulator"
			}
		case name == "transporttype" && !strings.EqualFold(value, "amqp") && !strings.EqualFold(value, "amqptcp"):
			return Parsed{}, errors.New("only AMQP over TCP is supported (remove TransportType from the connection string, and allow port 5671)")
		default:
			ignored = ignored || !among(name, "entitypath transporttype")
		}
	}
	switch {
	case a.hosts == "":
		return Parsed{}, errors.New("the Endpoint of the connection string is malformed (write Endpoint=sb://NAMESPACE.servicebus.windows.net/)")
	case signature != "" && a.password != "":
		return Parsed{}, errors.New("the connection string has both a SharedAccessKey and a SharedAccessSignature (keep one)")
	case signature != "":
		a.user, a.password = signatureUser, signature
	case (a.user == "") != (a.password == ""):
		return Parsed{}, errors.New("the connection string needs both SharedAccessKeyName and SharedAccessKey (in a shell, put it in quotes)")
	}
	a.hasPassword = a.password != ""
	if strings.Contains(query, "@") { // it would end the login when the URL is read again
		return Parsed{}, errors.New("the options after the connection string are malformed (write an @ as %40)")
	}
	p := a.parsed(scheme)
	if ignored {
		p.Notes = append(p.Notes, "fields other than Endpoint, EntityPath, UseDevelopmentEmulator and those of a shared access policy are ignored")
	}
	return p, nil
}
