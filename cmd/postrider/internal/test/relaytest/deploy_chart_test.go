package relaytest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// manifests are the objects of a rendered chart, by "KIND/NAME".
type manifests map[string]any

func renderChart(t *testing.T, kubeVersion, values string) manifests {
	t.Helper()
	return renderChartAt(t, "deploy/helm/postrider", kubeVersion, values)
}

func renderChartAt(t *testing.T, chart, kubeVersion, values string) manifests {
	t.Helper()
	text := runTool(t, "kubernetes-helm/bin/helm", "template", "postrider", chart,
		"--kube-version", kubeVersion, "--values", clitest.PutFile(t, t.TempDir(), "values.yaml", values))
	all := manifests{}
	for document := range strings.SplitSeq(text, "\n---\n") {
		var object map[string]any
		if err := yaml.Unmarshal([]byte(document), &object); err != nil {
			t.Fatal(err)
		}
		all[fmt.Sprintf("%s/%s", object["kind"], valueAt(object, "metadata.name"))] = object
	}
	return all
}

// valueAt follows a dotted path. At a list, it follows the rest of the path in every item.
func valueAt(value any, path string) any {
	if path == "" {
		return value
	}
	if list, ok := value.([]any); ok {
		var found []any
		for _, item := range list {
			found = append(found, valueAt(item, path))
		}
		return found
	}
	name, rest, _ := strings.Cut(path, ".")
	fields, _ := value.(map[string]any)
	return valueAt(fields[name], rest)
}

func (m manifests) expect(t *testing.T, object, path, want string) {
	t.Helper()
	if got := fmt.Sprint(valueAt(m[object], path)); got != want {
		t.Errorf("%s: %s is %s, want %s", object, path, got, want)
	}
}

func TestChart_SidecarsVolumesAndAffinity(t *testing.T) {
	t.Parallel()
	const deployment, pod = "Deployment/postrider", "spec.template.spec."
	const values = `
sidecars: [{name: proxy, image: proxy, securityContext: {allowPrivilegeEscalation: false}}]
extraVolumes: [{name: socket, emptyDir: {}}]
extraVolumeMounts: [{name: socket, mountPath: /socket}]
affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone}]}}
`
	m := renderChart(t, "1.29.0-gke.1", values+"migrateSecret: owner")
	m.expect(t, deployment, pod+"initContainers.name", "[proxy migrate]")
	m.expect(t, deployment, pod+"initContainers.restartPolicy", "[Always <nil>]")
	m.expect(t, deployment, pod+"initContainers.securityContext.allowPrivilegeEscalation", "[false false]")
	m.expect(t, deployment, pod+"initContainers.volumeMounts.name", "[<nil> [config secrets socket owner]]")
	m.expect(t, deployment, pod+"containers.volumeMounts.name", "[[config secrets socket]]")
	m.expect(t, deployment, pod+"volumes.name", "[config secrets owner socket]")
	m.expect(t, deployment, pod+"affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution.topologyKey", "[zone]")
	renderChart(t, "1.29.0", values).expect(t, deployment, pod+"initContainers.name", "[proxy]")

	m = renderChart(t, "1.28.0", values)
	m.expect(t, deployment, pod+"initContainers", "<nil>")
	m.expect(t, deployment, pod+"containers.name", "[relay proxy]")
}

// configMap names the ConfigMap that the pods mount.
func (m manifests) configMap() string {
	return fmt.Sprint("ConfigMap/", valueAt(m["Deployment/postrider"], "spec.template.spec.volumes.configMap.name").([]any)[0])
}

func TestChart_AnUpgradeLeavesTheOldPodsTheirConfiguration(t *testing.T) {
	t.Parallel()
	old, next := renderChart(t, "1.27.0", "{}"), renderChart(t, "1.27.0", "config: {relay: {max_rate: 500}}")
	next.expect(t, old.configMap(), "kind", "<nil>")
	clitest.Contains(t, fmt.Sprint(next[next.configMap()]), "max_rate: 500")
	old.expect(t, old.configMap(), "metadata.annotations", "map[helm.sh/hook:pre-install,pre-upgrade,pre-rollback helm.sh/resource-policy:keep]")
	if strings.Contains(fmt.Sprint(next["Deployment/postrider"]), "max_rate") {
		t.Error("whoever may read pods can read the configuration")
	}
}

func TestChart_TwiceInOneApplication(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	clitest.PutFile(t, dir, "Chart.yaml", `{apiVersion: v2, name: shop, version: 1.0.0, dependencies: [
  {name: postrider, version: "*", alias: relay}, {name: postrider, version: "*", alias: billing_EU}]}`)
	if err := os.CopyFS(filepath.Join(dir, "charts/postrider"), os.DirFS(clitest.Repository+"/deploy/helm/postrider")); err != nil {
		t.Fatal(err)
	}
	m := renderChartAt(t, dir, "1.27.0", "billing_EU: {command: consume, consumer: billing}")
	if want := 2 * len(renderChart(t, "1.27.0", "{}")); len(m) != want {
		t.Errorf("%d objects have a name of their own, want %d", len(m), want)
	}
	for _, name := range []string{"relay", "billing-eu"} {
		m.expect(t, "Deployment/postrider-"+name, "spec.selector.matchLabels", "map[app.kubernetes.io/instance:postrider app.kubernetes.io/name:"+name+"]")
	}
}

func TestChart_ValuesOfOrdinaryClusters(t *testing.T) {
	t.Parallel()
	const deployment, pod = "Deployment/outbox", "spec.template.spec."
	digest := "sha256:" + strings.Repeat("a", 64)
	m := renderChart(t, "1.27.0", `
{fullnameOverride: outbox, migrateSecret: owner, priorityClassName: high, envFrom: [{secretRef: {name: more}}],
 podLabels: {identity: true}, podSecurityContext: {runAsNonRoot: true}, unknown: 1, replicas: "3", tolerations: {},
 image: {tag: v1, pullPolicy: Always, digest: "`+digest+`"}}`)
	if label := valueAt(m[deployment], "spec.template.metadata.labels.identity"); label != "true" {
		t.Errorf("the label is %#v, and Kubernetes takes only text", label)
	}
	m.expect(t, deployment, pod+"priorityClassName", "high")
	m.expect(t, deployment, pod+"securityContext", "map[runAsNonRoot:true seccompProfile:map[type:RuntimeDefault]]")
	for _, containers := range []string{"containers.", "initContainers."} {
		m.expect(t, deployment, pod+containers+"image", "[postrider:v1@"+digest+"]")
		m.expect(t, deployment, pod+containers+"imagePullPolicy", "[Always]")
		m.expect(t, deployment, pod+containers+"envFrom.secretRef.name", "[[more]]")
	}
}

func TestChart_TheSchemaHasEveryValue(t *testing.T) {
	t.Parallel()
	var values, schema map[string]any
	for name, into := range map[string]any{"values.yaml": &values, "values.schema.json": &schema} {
		if err := yaml.Unmarshal([]byte(clitest.Shipped(t, "deploy/helm/postrider/"+name)), into); err != nil {
			t.Fatal(err)
		}
	}
	for name := range values {
		if valueAt(schema, "properties."+name) == nil {
			t.Errorf("values.schema.json lacks %s", name)
		}
	}
}

// checkConfig runs "config check" on the rendered configuration, with the keys of the Secret.
func (m manifests) checkConfig(t *testing.T, secret map[string]string) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range secret {
		clitest.PutFile(t, dir, name, text)
	}
	text := valueAt(m[m.configMap()], "data").(map[string]any)["postrider.yaml"].(string)
	clitest.Must(t, nil, "config", "check", "--config", clitest.PutFile(t, dir, "postrider.yaml", strings.ReplaceAll(text, "/run/secrets/postrider", dir)))
}

func TestChart_ValuesAsToolsWriteThem(t *testing.T) {
	t.Parallel()
	m := renderChart(t, "1.27.0", `
image: {tag: 20260131, pullSecrets: [one, {name: two}]}
networkPolicy: {enabled: "false"}
podMonitor: {enabled: "true"}
config:
  databases: [{url: "postgres://relay@db.invalid/shop", doorbell: off, batch: "500"}]
  brokers: [{url: "nats://nats.invalid", options: {create_stream: "yes", max_pending: "1e+03"}}]
  relay: {memory: 134217728}
`)
	m.checkConfig(t, map[string]string{"admin-token": clitest.Canary})
	m.expect(t, "Deployment/postrider", "spec.template.spec.containers.image", "[postrider:20260131]")
	m.expect(t, "Deployment/postrider", "spec.template.spec.imagePullSecrets.name", "[one two]")
	m.expect(t, "NetworkPolicy/postrider", "kind", "<nil>")
	m.expect(t, "PodMonitor/postrider", "kind", "PodMonitor")
}

func TestChart_ScrapesWithTheReadOnlyToken(t *testing.T) {
	t.Parallel()
	const monitor, key = "PodMonitor/postrider", "spec.podMetricsEndpoints.authorization.credentials.key"
	secret := map[string]string{"database-url": clitest.NewFileDB(t).URL, "broker-url": "stdout:", "admin-token": clitest.Canary}
	m := renderChart(t, "1.27.0", "podMonitor: {enabled: true}")
	m.expect(t, monitor, key, "[admin-token]")
	m.checkConfig(t, secret)

	secret["reader"] = clitest.Canary + "-reader"
	m = renderChart(t, "1.27.0", "{podMonitor: {enabled: true}, readTokenKey: reader}")
	m.expect(t, monitor, key, "[reader]")
	clitest.Contains(t, fmt.Sprint(m[m.configMap()]), "read_token_file: /run/secrets/postrider/reader\n")
	m.checkConfig(t, secret)
}

func TestChart_RunsConsumeAndReconcile(t *testing.T) {
	t.Parallel()
	const deployment, pod = "Deployment/postrider", "spec.template.spec."
	m := renderChart(t, "1.27.0", `
{command: consume, consumer: billing, migrateSecret: owner, extraArgs: [--max-backlog, 2000000],
 config: {consumers: [{name: billing, from: {url_file: /run/secrets/postrider/source-url}, to: {url: "stdout:"}}]}}
`)
	m.expect(t, deployment, pod+"containers.args", "[[consume --name billing --max-backlog 2000000]]")
	m.expect(t, deployment, pod+"containers.env", "[[map[name:POSTRIDER_CONSUMER value:billing]]]")
	m.expect(t, deployment, pod+"initContainers.args", "[[migrate up --database @/run/secrets/owner/database-url --consumer billing]]")
	m.checkConfig(t, map[string]string{"database-url": clitest.NewFileDB(t).URL, "source-url": "nats://nats.invalid?stream=orders", "admin-token": clitest.Canary})

	m = renderChart(t, "1.27.0", `{command: reconcile, consumer: billing, extraArgs: [--topic, "orders.*"]}`)
	m.expect(t, deployment, pod+"containers.args", "[[reconcile --watch --consumer billing --topic orders.*]]")
	m.expect(t, deployment, "spec.replicas", "1")
	if config := fmt.Sprint(m[m.configMap()]); strings.Contains(config, "broker-url") {
		t.Errorf("reconcile does not start without a broker's URL, which it never uses: %s", config)
	}
	m = renderChart(t, "1.27.0", `{command: reconcile, consumer: billing, config: {routes: [{source: /shop}]}}`)
	m.checkConfig(t, map[string]string{"database-url": clitest.NewFileDB(t).URL, "broker-url": "stdout:", "admin-token": clitest.Canary})
}

func TestChart_Ingress(t *testing.T) {
	t.Parallel()
	const ingress = "Ingress/postrider"
	m := renderChart(t, "1.27.0", `
config: {admin: {base_path: /outbox}}
networkPolicy: {from: [{ipBlock: {cidr: 10.1.0.0/16}}]}
ingress: {enabled: true, host: ops.test, className: edge, tlsSecret: cert, annotations: {a: b}, from: [{ipBlock: {cidr: 10.2.0.0/16}}]}
`)
	m.expect(t, ingress, "metadata.annotations.a", "b")
	m.expect(t, ingress, "spec.ingressClassName", "edge")
	m.expect(t, ingress, "spec.tls", "[map[hosts:[ops.test] secretName:cert]]")
	m.expect(t, ingress, "spec.rules.host", "[ops.test]")
	m.expect(t, ingress, "spec.rules.http.paths.path", "[[/outbox]]")
	m.expect(t, ingress, "spec.rules.http.paths.backend.service", "[[map[name:postrider-web port:map[name:web]]]]")
	m.expect(t, "Service/postrider-web", "spec.ports", "[map[name:web port:9464 targetPort:admin]]")
	m.expect(t, "NetworkPolicy/postrider", "spec.ingress.from.ipBlock.cidr", "[[10.1.0.0/16 10.2.0.0/16]]")
	renderChart(t, "1.27.0", "ingress: {enabled: true, host: ops.test}").expect(t, ingress, "spec.rules.http.paths.path", "[[/]]")
	renderChart(t, "1.27.0", "{command: consume, consumer: billing, ingress: {enabled: true, host: ops.test}}").
		expect(t, "Service/postrider-web", "spec.publishNotReadyAddresses", "true")
}

func TestChart_PrometheusRuleHasTheShippedAlerts(t *testing.T) {
	t.Parallel()
	alerts := clitest.Shipped(t, "deploy/prometheus/alerts.yaml")
	if clitest.Shipped(t, "deploy/helm/postrider/files/alerts.yaml") != alerts { // a chart cannot read outside its folder
		t.Fatal("the chart's alerts are outdated: cp deploy/prometheus/alerts.yaml deploy/helm/postrider/files/")
	}
	m := renderChart(t, "1.27.0", "prometheusRule: {enabled: true, labels: {release: monitoring}}")
	m.expect(t, "PrometheusRule/postrider", "metadata.labels.release", "monitoring")
	var want map[string]any
	err := yaml.Unmarshal([]byte(alerts), &want)
	if got := valueAt(m["PrometheusRule/postrider"], "spec"); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the rendered rules differ from the file: %v, %v", got, err)
	}
}

func TestChart_RefusesValuesThatCannotWork(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for values, want := range map[string]string{
		"ingress.enabled=true": "ingress.host", "sidecars[0].name=proxy,migrateSecret=owner": "1.29 or later",
		"networkPolicy.enabled=maybe": "not true or false", "command=tail": "not relay, consume or reconcile",
		"replicas=two": "/replicas", "image.pullPolicy=always": "/image/pullPolicy", "env.A=b": "/env",
		"command=consume": "name the consumer", "consumer=billing": "a relay has none",
		"command=reconcile,consumer=billing,migrateSecret=owner": "unset migrateSecret",
	} {
		out, err := exec.CommandContext(t.Context(), testenv.Cached(t, "tools/kubernetes-helm/bin/helm"),
			"template", clitest.Repository+"/deploy/helm/postrider", "--kube-version", "1.28.0", "--set", values).CombinedOutput()
		if err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v, want an error with %q\n%s", values, err, want, out)
		}
	}
}
