package mongobase

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/connstring"

	"github.com/postrider/postrider/internal/contract/errclass"
)

const urlForm = "write mongodb://USER:PASSWORD@HOST:PORT/DATABASE or mongodb+srv://USER:PASSWORD@HOST/DATABASE, with special characters percent-encoded"

// URL is what Postrider needs to know of a connection string.
type URL struct {
	// Atlas says that the hosts are those of MongoDB Atlas.
	Atlas    bool
	database string
}

// ReadURL checks a mongodb:// or mongodb+srv:// URL. It makes no DNS query, and its errors quote
// nothing of the URL.
func ReadURL(url string) (URL, error) {
	rest, srv := strings.CutPrefix(url, "mongodb+srv://")
	if srv { // the driver's parser would resolve the name
		url = "mongodb://" + rest
	} else if !strings.HasPrefix(url, "mongodb://") {
		return URL{}, errclass.Hint(errors.New("not a MongoDB URL"), urlForm)
	}
	parsed, err := connstring.ParseAndValidate(forDriver(url, srv))
	switch {
	case err != nil:
		return URL{}, explainURL(url, srv, err)
	case srv && (len(parsed.Hosts) != 1 || strings.Contains(parsed.Hosts[0], ":")):
		return URL{}, errclass.Hint(errors.New("a mongodb+srv URL has one host name and no port"), urlForm)
	case strings.Contains(url, ":<db_password>@"), strings.Contains(url, ":<password>@"):
		return URL{}, errclass.Hint(errors.New("the URL still has Atlas's placeholder for the password"),
			"replace it, with its angle brackets, by the database user's percent-encoded password")
	case !parsed.SSL && parsed.SSLCaFile+parsed.SSLClientCertificateKeyFile+parsed.SSLCertificateFile != "":
		return URL{}, errclass.Hint(errors.New("the URL names a certificate, and turns TLS off"), "remove tls=false, or the certificate to connect in plain text")
	}
	return URL{Atlas: slices.ContainsFunc(parsed.Hosts, isAtlas), database: parsed.Database}, nil
}

// Database returns the name of the outbox's database: schema if it is set, or else the URL's.
func (u URL) Database(schema string) (string, error) {
	switch {
	case schema != "": // the URL's is then only the default of authSource
	case u.database == "":
		return "", errclass.Hint(errors.New("no database in the URL"), `name it with "--schema", or after the host, as in mongodb://HOST/DATABASE?OPTIONS`)
	case databaseProblem(u.database) != "":
		return "", errclass.Hint(errors.New("the name of the URL's database "+databaseProblem(u.database)), urlForm)
	}
	return cmp.Or(schema, u.database), nil
}

// DatabaseOf is [ReadURL] followed by [URL.Database].
func DatabaseOf(url, schema string) (string, error) {
	u, err := ReadURL(url)
	if err != nil {
		return "", err
	}
	return u.Database(schema)
}

// ParseURL checks a URL that has to name its database, and returns that name.
func ParseURL(url string) (database string, err error) { return DatabaseOf(url, "") }

// forDriver translates the options that Compass writes and the Go driver lacks. withoutSRV also
// removes those that only a mongodb+srv URL may have.
func forDriver(url string, withoutSRV bool) string {
	address, query, _ := strings.Cut(url, "?")
	var kept []string
	for option := range strings.SplitSeq(query, "&") {
		switch lower := strings.ToLower(option); {
		case lower == "authmechanism=default", withoutSRV && strings.HasPrefix(lower, "srv"):
		case lower == "tlsallowinvalidcertificates=true":
			kept = append(kept, "tlsInsecure=true")
		default:
			kept = append(kept, option)
		}
	}
	if query = strings.Join(kept, "&"); query == "" {
		return address
	}
	return address + "?" + query
}

// explainURL gives the position of an invalid option, whose name could be part of a password.
func explainURL(url string, srv bool, err error) error {
	address, query, _ := strings.Cut(url, "?")
	if _, err := connstring.Parse(address); err != nil { // older drivers quote what may be the password
		return errclass.Hint(errors.New("the URL's user, password, hosts or database cannot be read"), urlForm)
	}
	for i, option := range strings.Split(query, "&") {
		if _, err := connstring.Parse(forDriver(address+"?"+option, srv)); err != nil {
			return errclass.Hint(fmt.Errorf("option %d of the URL is not valid", i+1),
				"correct or remove it; options are NAME=VALUE, joined by &, with true and false in lower case")
		}
	}
	return errclass.Hint(err, urlForm)
}
