package config

import (
	"errors"
	"regexp"
)

var variableInURL = regexp.MustCompile(`(?i)([?&](?:ssl-?(?:rootcert|ca|cert|key)|tls\w+File)=)env(?::|%3A)(\w+)`)

// filesOfURL replaces each variable that a database's URL names for a certificate or a key by the
// path of a file in memory, because the drivers read those files themselves.
func filesOfURL(url string) (_ string, failed error) {
	url = variableInURL.ReplaceAllStringFunc(url, func(parameter string) string {
		parts := variableInURL.FindStringSubmatch(parameter)
		path, err := fileOfVariable(parts[2])
		failed = errors.Join(failed, err)
		return parts[1] + path
	})
	return url, failed
}
