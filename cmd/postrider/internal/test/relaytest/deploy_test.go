package relaytest

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// runTool runs one of those that "make deps" installs, at the root of the repository.
func runTool(t *testing.T, name string, args ...string) string {
	t.Helper()
	tier.Full(t)
	var complaints strings.Builder
	cmd := exec.CommandContext(t.Context(), testenv.Cached(t, "tools/"+name), args...)
	cmd.Dir, cmd.Stderr = clitest.Repository, &complaints
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s%s", name, args, err, out, &complaints)
	}
	return string(out)
}

// requireServed fails the test for a metric, or a label that a line groups it by, which
// the relay does not have.
func requireServed(t *testing.T, text string) {
	t.Helper()
	metric, grouping := regexp.MustCompile(`outbox_\w+`), regexp.MustCompile(`by \((.*?)\)`)
	served := admin.MetricNames()
	for _, line := range clitest.Lines(text) {
		for _, name := range metric.FindAllString(line, -1) {
			labels, ok := served[strings.TrimSuffix(name, "_bucket")]
			if !ok {
				t.Errorf("no metric %s", name)
			}
			if by := grouping.FindStringSubmatch(line); by != nil && name == metric.FindString(line) {
				for label := range strings.SplitSeq(by[1], ", ") {
					if !slices.Contains(append(labels, "job", "instance", "le"), label) {
						t.Errorf("%s has no label %s", name, label)
					}
				}
			}
		}
	}
}

func TestDeploy_EachAlertFiresAndIsInTheRunbook(t *testing.T) {
	t.Parallel()
	rules, tests := clitest.Shipped(t, "deploy/prometheus/alerts.yaml"), clitest.Shipped(t, "deploy/prometheus/alerts_test.yaml")
	requireServed(t, rules)
	for _, m := range regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(rules, -1) {
		link := regexp.MustCompile(`/(docs/[\w-]+\.md)#` + strings.ToLower(m[1]) + `\n`).FindStringSubmatch(rules)
		if !strings.Contains(tests, m[1]) || link == nil || !strings.Contains(clitest.Shipped(t, link[1]), "\n### "+m[1]+"\n") {
			t.Errorf("%s has no test, no section in the runbook, or no link to it", m[1])
		}
	}
	runTool(t, "promtool", "test", "rules", "deploy/prometheus/alerts_test.yaml")
}

func TestDeploy_TheAlertsForConsumersUseTheirMetrics(t *testing.T) {
	t.Parallel()
	rules, documented := clitest.Shipped(t, "deploy/prometheus/alerts.yaml"), clitest.Shipped(t, "docs/reference/metrics.md")+clitest.Shipped(t, "docs/reference/consume.md")
	for _, name := range regexp.MustCompile(`\binbox_\w+`).FindAllString(rules, -1) {
		clitest.Contains(t, documented, "| `"+strings.TrimSuffix(strings.TrimSuffix(name, "_sum"), "_count")+"` |")
	}
	clitest.Contains(t, rules, "inbox_source_up", "inbox_database_up", "inbox_dead_total", "inbox_lag_seconds", "inbox_source_backlog_messages", "inbox_source_removed_total")
}

func TestDeploy_AllUnitsAreConfinedAlike(t *testing.T) {
	t.Parallel()
	_, confinement, found := strings.Cut(clitest.Shipped(t, "deploy/systemd/postrider.service"), "StateDirectory=")
	for _, unit := range []string{"consume", "reconcile"} {
		if !found || !strings.HasSuffix(clitest.Shipped(t, "deploy/systemd/postrider-"+unit+"@.service"), confinement) {
			t.Errorf("the unit of %s differs from the relay's after StateDirectory", unit)
		}
	}
}

func TestDeploy_AlertsOnLagFirstBacklogSecond(t *testing.T) {
	t.Parallel()
	rules := clitest.Shipped(t, "deploy/prometheus/alerts.yaml")
	for metric, want := range map[string]string{"outbox_oldest_pending_seconds": "critical", "outbox_pending_events": "warning"} {
		if m := regexp.MustCompile(`(?s)\(\s*` + metric + `\b.*?severity: (\w+)`).FindStringSubmatch(rules); m == nil || m[1] != want {
			t.Errorf("the alert on %s is not %s: %q", metric, want, m)
		}
	}
}

func TestDeploy_TheDashboardAsksForWhatIsServed(t *testing.T) {
	t.Parallel()
	text := clitest.Shipped(t, "deploy/grafana/postrider.json")
	requireServed(t, text)
	for _, m := range regexp.MustCompile(`max by \(([^)]*)\) \((outbox_\w+_events)`).FindAllStringSubmatch(text, -1) {
		if slices.Contains(admin.MetricNames()[m[2]], "branch") && !strings.Contains(m[1], "branch") {
			t.Errorf("a panel counts only the largest branch of %s", m[2])
		}
	}
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(text), &dashboard); err != nil || len(dashboard.Panels) == 0 {
		t.Fatalf("no panels: %v", err)
	}
	var rules strings.Builder // promtool parses queries as rules
	rules.WriteString("groups:\n- name: dashboard\n  rules:\n")
	for i, panel := range dashboard.Panels {
		for j, target := range panel.Targets {
			fmt.Fprintf(&rules, "  - {record: panel_%d_%d, expr: %q}\n", i, j, strings.ReplaceAll(target.Expr, "$__rate_interval", "1m"))
		}
	}
	runTool(t, "promtool", "check", "rules", clitest.PutFile(t, t.TempDir(), "rules.yaml", rules.String()))
}

func TestDeploy_EachCriticalAlertHasAPanel(t *testing.T) {
	t.Parallel()
	dashboard := clitest.Shipped(t, "deploy/grafana/postrider.json")
	for rule := range strings.SplitSeq(clitest.Shipped(t, "deploy/prometheus/alerts.yaml"), "- alert: ") {
		if query, _, critical := strings.Cut(rule, "severity: critical"); critical {
			clitest.Contains(t, dashboard, regexp.MustCompile(`(outbox|inbox|postrider)_\w+`).FindAllString(query, -1)...)
		}
	}
}

func TestDeploy_TheChart(t *testing.T) {
	t.Parallel()
	helm := func(command string, more ...string) string {
		return runTool(t, "kubernetes-helm/bin/helm", slices.Concat(strings.Fields(command), []string{"deploy/helm/postrider", "--kube-version", "1.27.0"}, more)...)
	}
	helm("lint --strict")
	if helm("template postrider") != clitest.Shipped(t, "deploy/kubernetes/postrider.yaml") {
		t.Error("deploy/kubernetes/postrider.yaml is not what the chart makes: deploy/README.md has the command")
	}
	clitest.Contains(t, helm("template shop", "--set", "migrateSecret=owner,podMonitor.enabled=true,podMonitor.labels.a=b,config.admin.base_path=/outbox,"+
		"networkPolicy.egress[0].ports[0].port=5432,serviceAccountName=relay,env[0].name=A,podAnnotations.a=true,tolerations[0].key=a"),
		"name: shop-postrider", `a: "true"`, "initContainers:", "/outbox/healthz", "/outbox/readyz", "/outbox/metrics", "[Ingress, Egress]", `serviceAccountName: "relay"`)

	var configMap map[string]any
	if err := yaml.Unmarshal([]byte(helm("template postrider", "--show-only", "templates/configmap.yaml")), &configMap); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, text := range map[string]string{"database-url": clitest.NewFileDB(t).URL, "broker-url": "stdout:", "admin-token": clitest.Canary} {
		clitest.PutFile(t, dir, name, text)
	}
	text := configMap["data"].(map[string]any)["postrider.yaml"].(string)
	file := clitest.PutFile(t, dir, "postrider.yaml", strings.ReplaceAll(text, "/run/secrets/postrider", dir))
	for _, args := range [][]string{{"config", "check"}, {"migrate", "up", "--database", "@" + filepath.Join(dir, "database-url")}, {"status"}} {
		var out testutil.Buffer // not by program, which sets admin.listen
		if code := clitest.Run(t.Context(), args, nil, &out, &out, []string{"POSTRIDER_CONFIG=" + file}); code != clitest.ExitFine {
			t.Errorf("%v with the chart's configuration: %s", args, out.String())
		}
	}
}

func TestDeploy_TheReleaseConfiguration(t *testing.T) {
	t.Parallel()
	runTool(t, "goreleaser/bin/goreleaser", "check")
}
