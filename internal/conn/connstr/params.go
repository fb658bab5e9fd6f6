package connstr

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// The lists in this file hold keys as keyOf makes them.

// The names that clients have for the parts of a URL.
const (
	userKeys     = "user username userid uid"
	passwordKeys = "password pwd passwd pass psw"
	hostKeys     = "host server datasource"
	databaseKeys = "dbname database db initialcatalog"
	schemaKeys   = "schema currentschema"
	socketKeys   = "socket unixsocket socketpath localsocket"
)

// loginNames are Postrider's own parameters for logins by token. They are names, not keys.
const loginNames = "aws_iam aws_region aws_profile enable-cleartext-plugin"

// driverNames maps keys to the parameters that pgx reads, other than those for TLS.
var driverNames = map[string]string{
	"applicationname": "application_name", "connecttimeout": "connect_timeout", "options": "options",
	"passfile": "passfile", "service": "service", "servicefile": "servicefile",
	"targetsessionattrs": "target_session_attrs", "targetsessionattributes": "target_session_attrs",
	"krbspn": "krbspn", "krbsrvname": "krbsrvname", "channelbinding": "channel_binding", "requireauth": "require_auth",
	"minprotocolversion": "min_protocol_version", "maxprotocolversion": "max_protocol_version",
	"sslpassword": "sslpassword", "sslsni": "sslsni", "sslnegotiation": "sslnegotiation", "sslcertmode": "sslcertmode",
}

// serverKeys are common settings of a PostgreSQL server. Other settings are passed on too, but
// their values are not printed.
const serverKeys = "searchpath timezone datestyle intervalstyle clientencoding statementtimeout locktimeout role workmem " +
	"idleintransactionsessiontimeout idlesessiontimeout defaulttransactionisolation defaulttransactionreadonly " +
	"synchronouscommit tcpusertimeout extrafloatdigits sslrenegotiationlimit passwordencryption"

// clientKeys configure the pools and drivers of other clients. PostgreSQL refuses a connection
// that sends one of them as a setting.
const clientKeys = "pgbouncer connectionlimit sockettimeout statementcachesize maxconnectionlifetime maxidleconnectionlifetime " + // Prisma
	"pool encoding reconnect timeout checkouttimeout reapingfrequency idletimeout preparedstatements advisorylocks " + // Rails
	"minmessages schemasearchpath adapter readtimeout writetimeout collation " +
	"preparedstatementcachesize preparethreshold commandtimeout maxoverflow asyncfallback minsize maxsize " + // Python
	"connmaxage connhealthchecks atomicrequests autocommit disableserversidecursors " +
	"serverversion charset driver " + // Doctrine
	"defaultqueryexecmode statementcachecapacity descriptioncachecapacity statementcachemode prefersimpleprotocol " + // Go
	"binaryparameters disablepreparedbinaryresult parsetime loc multistatements interpolateparams " +
	"keepalives keepalivesidle keepalivesinterval keepalivescount fallbackapplicationname loadbalancehosts gsslib " + // libpq
	"max min prepare maxlifetime querytimeout keepalive uselibpqcompat supa workaround " + // Node.js and hosting providers
	"servertimezone useunicode characterencoding allowpublickeyretrieval autoreconnect tcpkeepalive logintimeout " + // JDBC
	"targetservertype rewritebatchedinserts rewritebatchedstatements stringtype zerodatetimebehavior " +
	"createdatabaseifnotexist uselegacydatetimecode allowmultiqueries " +
	"pooling maximumpoolsize minimumpoolsize maxpoolsize minpoolsize includeerrordetail connectiontimeout" // ADO.NET

var (
	// clientName matches names that no setting of a server has: camelCase, hyphens or spaces.
	clientName = regexp.MustCompile(`^pool_|^[a-z]+[A-Z][A-Za-z]*$|[ -]`)
	digits     = regexp.MustCompile(`^\d+$`)
	capitals   = regexp.MustCompile(`[A-Z]+`)
	// railsVariable matches a session setting of a Rails application.
	railsVariable = regexp.MustCompile(`^variables\[[\w.]{1,60}\]$`)
)

func (c *connection) isFamiliar(p param) bool {
	_, tls := tlsKeys[p.key]
	return tls || railsVariable.MatchString(p.name) || driverNames[p.key] != "" || among(p.name, c.own+" "+loginNames) || strings.HasPrefix(p.name, "pool_") || among(p.key, strings.Join([]string{
		userKeys, passwordKeys, hostKeys, databaseKeys, schemaKeys, socketKeys, serverKeys, clientKeys, refusedTLSKeys, "port hostaddr",
	}, " "))
}

// take decides what becomes of one parameter.
func (c *connection) take(p param) error {
	switch handle, isTLS := tlsKeys[p.key]; {
	case among(p.name, c.own):
		c.keep(p.name, p.value)
	case c.kind == sqlite:
		return c.takeSQLite(p)
	case among(p.name, loginNames):
		c.keep(p.name, p.value)
	case isTLS:
		return handle(c, p)
	case among(p.key, userKeys):
		c.user = p.value
	case among(p.key, passwordKeys):
		c.password, c.hasPassword = p.value, true
	case among(p.key, hostKeys):
		c.host = p.value
	case p.key == "hostaddr":
		if c.hosts != "" || c.has(hostKeys) && c.value(hostKeys) != p.value {
			return errors.New("hostaddr beside a host is not supported (keep one of them)")
		}
		c.host = p.value
	case p.key == "port":
		c.port = p.value
	case among(p.key, databaseKeys):
		c.database = p.value
	case railsVariable.MatchString(p.name) && (c.kind != postgres || p.key != "variables[searchpath]"):
		c.ignore(p)
	case c.kind == postgres:
		return c.takePostgres(p)
	case among(p.key, socketKeys):
		c.keep("socket", p.value)
	case tlsName.MatchString(p.key):
		return c.refuseTLS(p)
	case c.own != "" && !p.familiar && !c.jdbc && !c.semicolons && !clientName.MatchString(p.name):
		// It may be a misspelled option, and ignoring that would deliver events to the wrong place.
		return fmt.Errorf("the parameter %s is unknown (the broker's options are %s)", c.label(p), strings.ReplaceAll(c.own, " ", ", "))
	default:
		c.ignore(p)
	}
	return nil
}

func (c *connection) takePostgres(p param) error {
	foreign := c.jdbc || c.semicolons
	switch name := driverNames[p.key]; {
	case among(p.key, schemaKeys), among(p.key, "schemasearchpath variables[searchpath]"), p.key == "searchpath" && foreign:
		c.Schema = firstSchema(p.value, p.key == "schema") // Prisma quotes the name
	case name == "connect_timeout" && !digits.MatchString(p.value):
		c.ignore(p)
	case among(name, "channel_binding sslnegotiation target_session_attrs"):
		c.keep(name, strings.ToLower(p.value))
	case name != "":
		c.keep(name, p.value)
	case among(p.key, socketKeys):
		c.host = p.value
	case p.key == "targetservertype" && among(p.value, "primary master"):
		c.keep("target_session_attrs", "primary")
	case among(p.key, serverKeys) && !foreign && !strings.ContainsAny(p.name, " -"):
		c.keep(p.name, p.value)
	case tlsName.MatchString(p.key) && (foreign || !strings.Contains(p.name, ".")):
		return c.refuseTLS(p)
	case foreign, among(p.key, clientKeys), clientName.MatchString(p.name):
		c.ignore(p)
	default: // a setting of the server, which names it in an error if it has no such setting
		c.kept = append(c.kept, p)
		if p.suspect {
			c.Fragments = append(c.Fragments, words(p.name)...)
		}
	}
	return nil
}

// firstSchema returns the schema in which a search path creates tables. As in PostgreSQL, a
// name without double quotes has its ASCII letters in lower case, unless keepCase is set.
func firstSchema(path string, keepCase bool) string {
	for schema := range strings.SplitSeq(path, ",") {
		if !keepCase && !strings.Contains(schema, `"`) {
			schema = capitals.ReplaceAllStringFunc(schema, strings.ToLower)
		}
		if schema = strings.Trim(schema, ` "`); schema != "$user" {
			return schema
		}
	}
	return ""
}
