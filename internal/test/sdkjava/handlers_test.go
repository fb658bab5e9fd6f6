//go:build unix

package sdkjava

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/handlercases"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestHandlers(t *testing.T) {
	t.Parallel()
	args := springArguments(t, "service", mongoLibraries, "io.github.postrider.relay.HandlerApplication")
	handlercases.Run(t, append([]string{"java"}, args...)...)
}

func TestHandlers_BesideAReleasedLibrary(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const application = "io.github.postrider.relay.HandlerApplication"
	args := springArguments(t, "service", mongoLibraries, application)
	handlercases.EachRelease(t, func(t *testing.T, root string) {
		classpath, classes := args[slices.Index(args, "-cp")+1], t.TempDir()
		source := filepath.Join(root, "sdk/java/postrider/src/main/java")
		program := filepath.Join(root, "sdk/java/postrider-spring-boot-starter/src/test/java/io/github/postrider/relay/HandlerApplication.java")
		compilePath := strings.TrimSpace(run(t, ".", nil, script(t), "classpath", "boot3"))
		run(t, source, nil, "javac", "-proc:none", "-Xprefer:source", "-sourcepath", ".", "-cp", compilePath, "-d", classes, program)
		released := []string{"java", "-cp", classes + string(filepath.ListSeparator) + classpath, application}
		handlercases.RunSideBySide(t, released, append([]string{"java"}, args...))
	})
}
