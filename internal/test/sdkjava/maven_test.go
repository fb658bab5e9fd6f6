//go:build unix

package sdkjava

import (
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
)

// usualDatabases returns environment variables with the URLs of new databases on PostgreSQL,
// MariaDB and MongoDB. Only MongoDB's is migrated.
func usualDatabases(t *testing.T) []string {
	t.Helper()
	return []string{
		"POSTRIDER_TEST_REQUIRE=none", // a suite leaves out MySQL
		"POSTRIDER_JDBC_POSTGRES=" + jdbcURL(t, "postgresql", testenv.Postgres(t).Database(t)),
		"POSTRIDER_JDBC_MARIADB=" + jdbcURL(t, "mariadb", testenv.MariaDB(t).Database(t)) + "&sslMode=disable", // Connector/J 4 wants TLS
		"POSTRIDER_JAVA_MONGODB=" + mongotest.MigratedURL(t),
	}
}

// databases adds MySQL to usualDatabases.
func databases(t *testing.T) []string {
	t.Helper()
	return append(usualDatabases(t),
		"POSTRIDER_TEST_REQUIRE=all", // the last value counts: a suite fails if it misses a variable
		"POSTRIDER_JDBC_MYSQL="+jdbcURL(t, "mysql", testenv.MySQL(t).Database(t))+"&sslMode=DISABLED&allowPublicKeyRetrieval=true",
	)
}

func jdbcURL(t *testing.T, driver, database string) string {
	t.Helper()
	u, err := url.Parse(database)
	if err != nil {
		t.Fatal(err)
	}
	login := url.Values{"user": {u.User.Username()}}
	if password, ok := u.User.Password(); ok {
		login.Set("password", password)
	}
	return "jdbc:" + driver + "://" + u.Host + u.Path + "?" + login.Encode()
}

// checkout returns sdk/java in a copy of the sources, so that parallel builds share no files.
func checkout(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	run(t, dir, nil, script(t), "copy", dir)
	return filepath.Join(dir, "sdk", "java")
}

// maven runs Maven offline in dir and returns its output.
func maven(t *testing.T, dir string, env []string, args ...string) string {
	t.Helper()
	return run(t, dir, env, script(t), append([]string{"mvn"}, args...)...)
}

// resolved returns the Maven repository that "make deps" filled.
func resolved(t *testing.T) string {
	t.Helper()
	return testenv.Cached(t, "sdk-java/repository")
}

// script returns the path of sdk-java.sh, and ends a test whose tier has no Java.
func script(t *testing.T) string {
	t.Helper()
	resolved(t)
	path, err := filepath.Abs("../../../scripts/sdk-java.sh")
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// run returns the output of a program that must succeed.
func run(t *testing.T, dir string, env []string, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", filepath.Base(program), args, err, out)
	}
	return string(out)
}
