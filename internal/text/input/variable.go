package input

import (
	"errors"
	"io/fs"
	"os"
	"strings"
)

// FromVariable begins the name of a file whose content is in an environment variable, as in env:KAFKA_CA.
const FromVariable = "env:"

func readVariable(name string) ([]byte, error) {
	value := Unquote(os.Getenv(name))
	if value == "" {
		return nil, &fs.PathError{Op: "read", Path: FromVariable + name, Err: errors.New("the variable is not set")}
	}
	if strings.HasPrefix(value, "-----BEGIN") { // a .env file has no other way to write its lines
		value = strings.ReplaceAll(value, `\n`, "\n")
	}
	return []byte(value), nil
}
