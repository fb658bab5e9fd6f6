//go:build unix

package testenv

import (
	"cmp"
	"os"
	"strconv"
	"strings"
)

// The versions that "make deps" installs and the tests use. scripts/versions.sh names them too.
const (
	currentPostgres = 18
	currentMySQL    = "9.6.0"
	currentMongoDB  = "8.0.23"
)

// oldestPostgres is the first major version that Postrider supports.
const oldestPostgres = 14

// PGVersions returns the major versions of PostgreSQL that this run tests: those of
// POSTRIDER_TEST_PG_VERSIONS ("14 17"), or else the current one. If the current version is not
// installed, the newest installed one takes its place, except with POSTRIDER_TEST_REQUIRE=all.
func PGVersions() []int {
	var versions []int
	for field := range strings.FieldsSeq(os.Getenv("POSTRIDER_TEST_PG_VERSIONS")) {
		v, err := strconv.Atoi(field)
		if err != nil {
			panic("POSTRIDER_TEST_PG_VERSIONS: " + err.Error())
		}
		versions = append(versions, v)
	}
	if versions != nil {
		return versions
	}
	if os.Getenv("POSTRIDER_TEST_REQUIRE") != "all" {
		for v := currentPostgres; v >= oldestPostgres; v-- {
			if _, err := findPostgres(v); err == nil {
				return []int{v}
			}
		}
	}
	return []int{currentPostgres}
}

// DefaultPostgres returns the version of the shared server and of private servers that ask
// for none. It is the first of [PGVersions].
func DefaultPostgres() int { return PGVersions()[0] }

// MySQLVersion returns the version of MySQL that this run tests: that of
// POSTRIDER_TEST_MYSQL_VERSION ("8.0.19"), or else the current one.
func MySQLVersion() string {
	return cmp.Or(os.Getenv("POSTRIDER_TEST_MYSQL_VERSION"), currentMySQL)
}
