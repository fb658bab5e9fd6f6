package sdkjava

import (
	"os"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

func TestGuides_ShowTestsThatRun(t *testing.T) {
	words := func(name string) string {
		text, err := os.ReadFile("../../../" + name)
		testutil.Must(t, err)
		return strings.Join(strings.Fields(string(text)), " ")
	}
	for guide, source := range map[string]string{
		"java.md":           "postrider/src/test/java/io/github/postrider/WrittenEventsTest.java",
		"spring-testing.md": "postrider-spring-boot-starter/src/test/java/io/github/postrider/guide/PaymentTest.java",
	} {
		_, section, _ := strings.Cut(words("docs/guides/"+guide), "## Test your code")
		_, code, _ := strings.Cut(section, "```java ")
		code, _, found := strings.Cut(code, " ```")
		if !found || !strings.Contains(words("sdk/java/"+source), code) {
			t.Errorf("the test in %s is not part of %s", guide, source)
		}
	}
}
