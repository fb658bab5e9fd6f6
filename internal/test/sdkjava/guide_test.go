package sdkjava

import (
	"os"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

// firstMigration is the command with which both guides create their tables.
const firstMigration = "postrider migrate up --database sqlite:app.db"

func TestGuides_ShowCodeThatRuns(t *testing.T) {
	const (
		core    = "sdk/java/postrider/src/test/java/io/github/postrider/"
		starter = "sdk/java/postrider-spring-boot-starter/src/test/java/io/github/postrider/"
	)
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	for _, c := range []struct{ guide, section, source string }{
		{"java.md", "Your first event", core + "example/FirstEvent.java"},
		{"java.md", "Test your code", core + "WrittenEventsTest.java"},
		{"spring.md", "Your first event", starter + "first/Shop.java"},
		{"spring.md", "Test your code", starter + "guide/PaymentTest.java"},
	} {
		if !strings.Contains(words(read(t, c.source)), words(guideBlock(t, c.guide, c.section, "java"))) {
			t.Errorf("the code under %q in %s is not part of %s", c.section, c.guide, c.source)
		}
	}
	for _, guide := range []string{"java.md", "spring.md"} {
		if !strings.Contains(read(t, "docs/guides/"+guide), "\n"+firstMigration+"\n") {
			t.Errorf("%s does not create its tables with %q", guide, firstMigration)
		}
	}
	if version := sqliteVersion(t); !strings.Contains(guideBlock(t, "java.md", "Your first event", "xml"), ">"+version+"<") {
		t.Errorf("java.md does not name version %s of SQLite's driver, which the tests use", version)
	}
}

// guideBlock returns the first code block in a language after a heading of a guide.
func guideBlock(t *testing.T, guide, heading, language string) string {
	t.Helper()
	_, section, _ := strings.Cut(read(t, "docs/guides/"+guide), "## "+heading+"\n")
	_, code, _ := strings.Cut(section, "```"+language+"\n")
	code, _, found := strings.Cut(code, "```")
	if !found {
		t.Fatalf("%s has no %s under %q", guide, language, heading)
	}
	return code
}

func sqliteVersion(t *testing.T) string {
	t.Helper()
	_, version, _ := strings.Cut(read(t, "sdk/java/pom.xml"), "<sqlite.version>")
	version, _, _ = strings.Cut(version, "<")
	return version
}

// read returns a file of the repository.
func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../../" + name)
	testutil.Must(t, err)
	return string(text)
}
