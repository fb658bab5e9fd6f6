//go:build !linux

package config

import "fmt"

func fileOfVariable(name string) (path string, _ error) {
	return "", fmt.Errorf("a database's URL can name the variable %s only on Linux (name a file)", name)
}
