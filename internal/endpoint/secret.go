package endpoint

import (
	"errors"
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/connstr"
	"github.com/postrider/postrider/internal/input"
)

// CheckURL validates the settings url and url_file. It does not read the file, which may
// appear later.
func CheckURL[T any](url, file string, parse func(string) (T, error)) error {
	switch {
	case url == "" && file == "":
		return errors.New("url: missing")
	case url != "" && file != "":
		return errors.New("url and url_file: only one of them")
	case url != "":
		_, err := parse(url)
		return err
	}
	return nil
}

// LoadURL parses the URL in file, without its query. If file is empty, it parses url.
func LoadURL[T any](url, file string, parse func(string) (T, error)) (parsed T, err error) {
	if file != "" {
		if url, err = connstr.ReadBroker(file); err != nil {
			return parsed, fmt.Errorf("url_file: %w", err)
		}
		url, _, _ = strings.Cut(url, "?")
	}
	return parse(url)
}

// Secret returns the secret in file. If file is empty, it returns fallback. An error
// starts with setting, the name under which the file is configured.
func Secret(setting, file, fallback string) (string, error) {
	if file == "" {
		return fallback, nil
	}
	secret, err := input.ReadSecret(file)
	if err != nil {
		return "", fmt.Errorf("%s: %w", setting, err)
	}
	return secret, nil
}
