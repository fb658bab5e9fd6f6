package lint

import (
	"slices"
	"strings"
	"testing"
)

// arrows are the allowed imports: cmd → admin, consumer, store/*, broker/* → relay →
// outbox. For each part, the parts that it must not reach, directly or not.
var arrows = []struct {
	from   string
	never  []string
	reason string
}{
	{"outbox", []string{"relay", "wire", "store", "broker", "consumer", "admin", "internal", "cmd"}, "applications import outbox alone"},
	{"mongooutbox", []string{"relay", "wire", "store", "broker", "consumer", "admin", "cmd"}, "an application that only writes links no relay"},
	{"relay", []string{"store", "broker", "consumer", "admin", "internal/test/testenv", "cmd"}, "the engine knows stores and brokers by their interfaces"},
	{"wire", []string{"store", "broker", "consumer", "admin", "cmd"}, "what is on the wire depends on no broker"},
	{"store", []string{"broker", "consumer", "admin", "cmd"}, "a store knows no broker"},
	{"broker", []string{"store", "consumer", "admin", "cmd"}, "a broker knows no store"},
	{"consumer", []string{"store", "broker", "admin", "cmd"}, "a consumer knows no store and no broker of the relay"},
	{"admin", []string{"store", "broker", "consumer", "cmd"}, "pages show any store and broker"},
}

func TestArrows_PointDownwardsOnly(t *testing.T) {
	for _, p := range packages(t) {
		for _, arrow := range arrows {
			if !under(part(p.path()), arrow.from) || suite(p.path()) {
				continue
			}
			for _, dep := range ours(p) {
				for _, never := range arrow.never {
					if under(part(dep), never) && !sharedInModule(p.path(), dep) {
						t.Errorf("%s reaches %s: %s", p.path(), dep, arrow.reason)
					}
				}
			}
		}
	}
}

func TestArrows_OnlyThoseWhoRunARelayLinkTheEngine(t *testing.T) {
	for _, p := range packages(t) {
		if suite(p.path()) || under(p.path(), "internal/test") {
			continue
		}
		for _, dir := range []string{"store", "internal", "consumer"} {
			if under(p.path(), dir) && slices.Contains(ours(p), enginePath) {
				t.Errorf("%s reaches the engine; use internal/contract/storeapi, internal/contract/errclass, relay/driver or relay/spec", p.path())
			}
		}
	}
}

func TestArrows_SiblingsDoNotImportEachOther(t *testing.T) {
	for _, p := range packages(t) {
		for _, kind := range []string{"store", "broker"} {
			if !under(p.path(), kind) || suite(p.path()) {
				continue
			}
			for _, dep := range ours(p) {
				if under(dep, kind) && !common(dep) && sibling(dep) != sibling(p.path()) {
					t.Errorf("%s reaches its sibling %s", p.path(), dep)
				}
			}
		}
	}
}

func TestArrows_TestServersAreForTests(t *testing.T) {
	for _, p := range packages(t) {
		if suite(p.path()) || under(p.path(), "internal") {
			continue
		}
		if slices.Contains(ours(p), "internal/test/testenv") {
			t.Errorf("%s reaches internal/test/testenv outside of its tests", p.path())
		}
	}
}

func TestArrows_TheReferenceGeneratorIsNotShipped(t *testing.T) {
	for _, p := range packages(t) {
		if slices.Contains(ours(p), "cmd/postrider/internal/test/reference") {
			t.Errorf("%s reaches the generator of docs/reference outside of its tests", p.path())
		}
	}
}

// An application that embeds the relay must not have these forced on it.
func TestArrows_HeavyLibrariesStayInTheirModules(t *testing.T) {
	heavy := map[string][]string{ // library → who may use it
		"google.golang.org/grpc":             {"broker/pubsub", "cmd"},
		"cloud.google.com/go":                {"broker/pubsub", "cmd"},
		"github.com/aws/aws-sdk-go-v2":       {"broker/aws", "cmd"},
		"github.com/Azure/azure-sdk-for-go":  {"cmd"},
		"github.com/spf13/cobra":             {"cmd"},
		"github.com/pressly/goose":           nil,
		"github.com/nats-io/nats-server":     {"cmd"},
		"go.opentelemetry.io/otel/sdk":       {"cmd"},
		"github.com/testcontainers":          nil,
		"github.com/docker/docker":           nil,
		"github.com/mattn/go-sqlite3":        nil,
		"github.com/confluentinc/confluent-": nil,
	}
	for _, p := range packages(t) {
		if under(p.path(), "examples") || under(p.path(), "bench") || suite(p.path()) {
			continue
		}
		for _, dep := range p.Deps {
			for library, users := range heavy {
				if strings.HasPrefix(dep, library) && !slices.ContainsFunc(users, func(u string) bool { return under(p.path(), u) }) {
					t.Errorf("%s reaches %s", p.path(), dep)
				}
			}
		}
	}
}

// ours are p's dependencies in this repository, below the root.
func ours(p pkg) []string {
	var paths []string
	for _, dep := range p.Deps {
		if rest, ok := strings.CutPrefix(dep, root+"/"); ok {
			paths = append(paths, rest)
		}
	}
	return paths
}

func under(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

// part is path, with the consumers that live in a broker's module for the sake of its
// library where they belong.
func part(path string) string {
	for _, module := range brokerModules {
		if rest, ok := strings.CutPrefix(path, module+"/consumer"); ok {
			return "consumer" + rest
		}
	}
	return path
}

// brokerModules are the modules that hold both a broker and its consumer.
var brokerModules = []string{"broker/aws", "broker/pubsub"}

// sharedInModule reports whether path is in such a module, and dep is the module's root
// package, which has the connection options, or is common to adapters.
func sharedInModule(path, dep string) bool {
	return slices.ContainsFunc(brokerModules, func(module string) bool {
		return under(path, module) && (dep == module || common(dep))
	})
}

// suite reports a package of tests for others to run.
func suite(path string) bool { return strings.HasSuffix(path, "test") }

// common reports what adapters share.
func common(path string) bool {
	return path == "broker/aws" || under(path, "broker/aws/internal") || under(path, "broker/internal") || under(path, "store/internal")
}

// sibling is the adapter that a package belongs to: "broker/nats/x" →
// "broker/nats", and "broker/aws/sns" → itself, as SNS and SQS are two.
func sibling(path string) string {
	parts := strings.Split(path, "/")
	depth := 2
	if strings.HasPrefix(path, "broker/aws/") {
		depth = 3
	}
	return strings.Join(parts[:min(depth, len(parts))], "/")
}
