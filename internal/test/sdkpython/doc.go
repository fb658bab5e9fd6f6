// Package sdkpython tests the Python library in sdk/python. It starts the database servers for
// the library's pytest suite, and installs the built packages into empty environments.
//
// The tools come from "scripts/sdk-python.sh deps". PYTEST_ADDOPTS selects tests:
//
//	PYTEST_ADDOPTS='-k asyncpg' go test -count=1 -run Pytest ./internal/test/sdkpython
package sdkpython
