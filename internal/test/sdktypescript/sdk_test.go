//go:build unix

package sdktypescript

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestGenerated_IsCurrent(t *testing.T) {
	sdk, script := paths(t)
	fresh := filepath.Join(t.TempDir(), "generated.ts")
	run(t, command(t, sdk, script, "generate", fresh))
	if !bytes.Equal(read(t, fresh), read(t, filepath.Join(sdk, "src", "generated.ts"))) {
		t.Error(`sdk/typescript/src/generated.ts is stale: run "scripts/sdk-typescript.sh generate"`)
	}
}

func TestLibrary(t *testing.T) {
	postgres := testenv.Postgres(t)
	testenv.Cached(t, "sdk-typescript")
	sdk, script := paths(t)
	run(t, command(t, sdk, script, "build"))
	binary := testenv.Command(t)

	t.Run("Vitest", func(t *testing.T) {
		t.Parallel()
		cmd := command(t, sdk, filepath.Join(sdk, "node_modules", ".bin", "vitest"), "run", "--reporter=dot", "--configLoader=native")
		cmd.Env = append(cmd.Env, "SDK_TEST_BINARY="+binary, "SDK_TEST_DIR="+t.TempDir(), "SDK_TEST_VARIATIONS=",
			"SDK_TEST_POSTGRES="+postgres.Database(t),
			"SDK_TEST_MARIADB="+testenv.MariaDB(t).Database(t),
			"SDK_TEST_MONGODB="+mongotest.MigratedURL(t))
		if tier.InFull() {
			cmd.Env = append(cmd.Env, "SDK_TEST_VARIATIONS=all", "SDK_TEST_MYSQL="+testenv.MySQL(t).Database(t))
		}
		t.Log(run(t, cmd))
	})

	t.Run("Vitest with Mongoose", func(t *testing.T) {
		tier.Full(t)
		t.Parallel()
		cmd := command(t, sdk, filepath.Join(sdk, "node_modules", ".bin", "vitest"), "run", "--reporter=dot", "--configLoader=native", "mongodb")
		cmd.Env = append(cmd.Env, "SDK_TEST_MONGOOSE=1", "SDK_TEST_MONGODB="+mongotest.MigratedURL(t))
		t.Log(run(t, cmd))
	})

	t.Run("the installed tarballs write, relay and consume", func(t *testing.T) {
		tier.Full(t)
		t.Parallel()
		project := install(t, binary)
		for _, how := range []string{"import", "require"} {
			run(t, command(t, project, "node", "installed.cjs", how, postgres.Database(t)))
		}
	})
}

func TestInstallByPath_BuildsTheLibraryAndTheCommand(t *testing.T) {
	tier.Full(t)
	testenv.Cached(t, "sdk-typescript")
	sdk, script := paths(t)
	run(t, command(t, sdk, script, "build"))

	// The clone has no dist. It is given the compiler and nothing else, so that npm needs no registry.
	clone, project := t.TempDir(), t.TempDir()
	library := filepath.Join(clone, "sdk", "typescript")
	modules, source := filepath.Join(library, "node_modules"), filepath.Join(clone, "cmd", "postrider")
	run(t, command(t, sdk, "mkdir", "-p", modules, source))
	run(t, command(t, sdk, "cp", "-R", "src", "tools", "package.json", "tsconfig.build.json", library))
	run(t, command(t, sdk, "cp", "-R", filepath.Join("node_modules", "typescript"), modules))
	// Its command is a small program, which compiles quickly.
	write(t, filepath.Join(clone, "go.work"), []byte("go 1.26\nuse ./cmd/postrider\n"))
	write(t, filepath.Join(source, "go.mod"), []byte("module small\ngo 1.26\n"))
	write(t, filepath.Join(source, "main.go"), []byte(`package main; import "os"; func main() { os.Stdout.WriteString("built") }`))

	write(t, filepath.Join(project, "package.json"), []byte(`{"private": true}`))
	run(t, command(t, project, "npm", "install", "--offline", "--no-audit", library))
	run(t, command(t, project, "diff", "-r", filepath.Join(sdk, "dist"), filepath.Join("node_modules", "postrider", "dist")))
	if got := run(t, command(t, project, "node_modules/.bin/postrider")); got != "built" {
		t.Errorf("the command printed %q", got)
	}

	// A packed or copied library can end up on another platform, where its command must not hide that in PATH.
	const elsewhere = `Object.defineProperty(process, "arch", { value: "other" });
		process.env.PATH = "";
		require("./node_modules/postrider/dist/command.js").findCommand()`
	if got := run(t, command(t, project, "node", "--print", elsewhere)); strings.TrimSpace(got) != "undefined" {
		t.Errorf("another platform would run %s", got)
	}

	// Without a new command, the install succeeds and leaves no stale one.
	bin := filepath.Join(library, "bin")
	for _, setting := range []string{"PATH=" + t.TempDir(), "GOFLAGS=-nosuchflag", "SKIP_POSTRIDER_COMMAND=1"} {
		run(t, command(t, sdk, "mkdir", "-p", bin))
		prepare := command(t, library, "node", "tools/build.mjs", "--command")
		prepare.Env = append(prepare.Env, setting)
		run(t, prepare)
		if _, err := os.Stat(bin); err == nil {
			t.Errorf("with %s, the earlier command remains", setting)
		}
	}
}

func TestPackage_NeedsARegistryOnlyIfItWasBuiltForOne(t *testing.T) {
	tier.Full(t)
	testenv.Cached(t, "sdk-typescript")
	sdk, script := paths(t)
	run(t, command(t, sdk, script, "build"))
	pack := func(registry string) string {
		dist := t.TempDir()
		cmd := command(t, sdk, "node", "tools/package.mjs", dist, "1.2.3", "linux/amd64="+script)
		cmd.Env = append(cmd.Env, "REGISTRY="+registry)
		run(t, cmd)
		return filepath.Join(dist, "postrider-1.2.3.tgz")
	}

	project := t.TempDir()
	write(t, filepath.Join(project, "package.json"), []byte(`{"private": true}`))
	run(t, command(t, project, "npm", "install", "--offline", "--no-audit", pack("")))
	run(t, command(t, project, "npm", "ci", "--offline", "--no-audit"))

	manifest := run(t, command(t, sdk, "tar", "-xzOf", pack("registry.invalid"), "package/package.json"))
	if !strings.Contains(manifest, `"@postrider/bin-linux-x64": "1.2.3"`) {
		t.Errorf("a release does not depend on its command:\n%s", manifest)
	}
}

func TestPackage_TheCommandInstallsAlone(t *testing.T) {
	tier.Full(t)
	testenv.Cached(t, "sdk-typescript")
	sdk, script := paths(t)
	run(t, command(t, sdk, script, "build"))
	project := t.TempDir()
	program := filepath.Join(project, "program")
	write(t, program, []byte("#!/bin/sh\nprintf alone\n"))
	write(t, filepath.Join(project, "package.json"), []byte(`{"private": true}`))
	run(t, command(t, sdk, "node", "tools/package.mjs", project, "1.2.3", runtime.GOOS+"/"+runtime.GOARCH+"="+program))
	run(t, command(t, project, "sh", "-c", "npm install --offline --no-audit ./postrider-bin-*.tgz"))
	if got := run(t, command(t, project, "node_modules/.bin/postrider")); got != "alone" {
		t.Errorf("the command printed %q", got)
	}
}

// install returns an npm project outside the checkout that has both tarballs, and no need
// for a registry.
func install(t *testing.T, binary string) (project string) {
	t.Helper()
	sdk, script := paths(t)
	dist, project := t.TempDir(), t.TempDir()
	run(t, command(t, sdk, script, "package", dist, binary))
	tarballs, err := filepath.Glob(filepath.Join(dist, "*.tgz"))
	if err != nil || len(tarballs) != 2 {
		t.Fatalf("tarballs %v, want two: %v", tarballs, err)
	}
	write(t, filepath.Join(project, "package.json"), []byte(`{"private": true}`))
	write(t, filepath.Join(project, "installed.cjs"), read(t, filepath.Join(sdk, "test", "installed.cjs")))
	run(t, command(t, project, "npm", append([]string{"install", "--offline", "--ignore-scripts", "--no-audit"}, tarballs...)...))

	var lock struct{ Packages map[string]any }
	if err := json.Unmarshal(read(t, filepath.Join(project, "package-lock.json")), &lock); err != nil || len(lock.Packages) != 3 {
		t.Fatalf("installed %v, want only the project and the two packages: %v", lock.Packages, err)
	}
	for _, name := range []string{"pg", "standardwebhooks"} {
		if err := os.Symlink(filepath.Join(sdk, "node_modules", name), filepath.Join(project, "node_modules", name)); err != nil {
			t.Fatal(err)
		}
	}
	return project
}

func paths(t testing.TB) (sdk, script string) {
	t.Helper()
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(root, "go.work")); err != nil {
		t.Skip("not in the repository")
	}
	return filepath.Join(root, "sdk", "typescript"), filepath.Join(root, "scripts", "sdk-typescript.sh")
}

// command leaves out the caller's settings of the relay, and keeps npm's cache, which would
// hold each binary for ever, in a temporary directory.
func command(t testing.TB, dir, name string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = dir
	for _, setting := range cmd.Environ() {
		if !strings.HasPrefix(setting, "POSTRIDER_") || strings.HasPrefix(setting, "POSTRIDER_TEST_CACHE=") {
			cmd.Env = append(cmd.Env, setting)
		}
	}
	cmd.Env = append(cmd.Env, "NO_COLOR=1", "CHECKPOINT_DISABLE=1", "npm_config_update_notifier=false", "npm_config_cache="+t.TempDir())
	return cmd
}

func run(t testing.TB, cmd *exec.Cmd) (stdout string) {
	t.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	t.Logf("%s: %v of CPU", cmd, cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime())
	return string(out)
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func write(t *testing.T, path string, content []byte) {
	t.Helper()
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}
