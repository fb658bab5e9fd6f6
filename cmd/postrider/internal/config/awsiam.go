package config

import (
	"net/url"
	"strings"
)

// withAWSIAM adds the fields aws_iam, aws_region and aws_profile to a URL's query, where
// the code that connects looks for them. The last value in a query counts, so a field wins
// over the URL.
func (d Database) withAWSIAM(text string, err error) (string, error) {
	if err != nil || text == "" {
		return text, err
	}
	settings := url.Values{}
	if d.AWSIAM {
		settings.Set("aws_iam", "true")
	}
	if d.AWSRegion != "" {
		settings.Set("aws_region", d.AWSRegion)
	}
	if d.AWSProfile != "" {
		settings.Set("aws_profile", d.AWSProfile)
	}
	return WithQuery(text, settings), nil
}

// dropAWSIAMForPassword is for a URL that replaces the configured one. With a password, it is
// another login, such as the owner's for a migration, to which the IAM settings do not apply.
func (d *Database) dropAWSIAMForPassword() {
	if !d.AWSIAM {
		return
	}
	text, _ := databaseURL(d.URL, d.URLFile) // the check reports a URL that cannot be read
	parsed, err := url.Parse(text)
	if err != nil {
		return
	}
	if password, _ := parsed.User.Password(); password != "" {
		d.AWSIAM, d.AWSRegion, d.AWSProfile = false, "", ""
	}
}

// WithQuery appends parameters to a URL, and leaves the rest of its text as it is.
func WithQuery(text string, parameters url.Values) string {
	switch {
	case len(parameters) == 0:
		return text
	case strings.Contains(text, "?"):
		return text + "&" + parameters.Encode()
	}
	return text + "?" + parameters.Encode()
}

// urlCheck is [Known.DatabaseURL], applied to a URL as [Database.Connect] returns it.
func (d Database) urlCheck(known Known) func(scheme, text string) error {
	if known.DatabaseURL == nil {
		return nil
	}
	return func(scheme, text string) error {
		text, _ = d.withAWSIAM(text, nil) // it only passes errors on
		return known.DatabaseURL(scheme, text)
	}
}

// userIsName reports whether a user without a password is a name in URLs of this scheme.
// In other URLs, such as those of NATS, it may be a token.
func userIsName(scheme string) bool {
	scheme = strings.TrimPrefix(scheme, "sql+")
	return scheme == "postgres" || scheme == "postgresql" || scheme == "mysql" || scheme == "mongodb" || scheme == "mongodb+srv"
}
