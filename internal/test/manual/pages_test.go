//go:build unix

package manual

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestTutorial(t *testing.T) {
	t.Parallel()
	var ports []string
	for _, shown := range []string{"4333", "5544", "3000", "9465"} {
		_, free, err := net.SplitHostPort(testenv.UnusedAddr(t))
		testutil.Must(t, err)
		ports = append(ports, shown, free)
	}
	open(t, "docs/tutorial.md", ports...).follow()
}

func TestPublishing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	r := openOnPostgres(t, "docs/guides/publishing.md", "localhost:9092", testenv.StartKafka(t).Addr())
	r.run("unset POSTRIDER_DATABASE")
	r.followUpTo("python3 read.py")

	// As in the recipes, Python runs outside the shell, whose user may not be able to read it.
	read := r.steps[0]
	r.steps = r.steps[1:]
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	out, err := exec.CommandContext(ctx, testenv.Cached(t, "recipes/bin/python3"), filepath.Join(r.dir, "read.py")).CombinedOutput()
	if !read.accepts(string(out), err == nil) {
		t.Errorf("$ %s%s%v\nThe page shows:\n%s", read.command, out, err, read.output)
	}
}

func TestTopicsAndKeys(t *testing.T) {
	t.Parallel()
	open(t, "docs/guides/topics-and-keys.md").follow()
}

func TestScheduling(t *testing.T) {
	t.Parallel()
	open(t, "docs/guides/scheduling.md").follow()
}

func TestSizing(t *testing.T) {
	t.Parallel()
	r := open(t, "docs/guides/sizing.md")
	r.follow()
	r.save("postrider.yaml", r.block("urgent"))
	r.run(`export POSTRIDER_DATABASE=sqlite:app.db BROKER_URL=stdout:
		postrider migrate up
		postrider write --topic payments --payload '{}'
		postrider relay --dry-run | grep 'broker urgent'`)
}

func TestCatalog(t *testing.T) {
	t.Parallel()
	r := open(t, "docs/guides/catalog.md")
	r.followUpTo("sed")
	r.run(strings.ReplaceAll(r.block("- run:"), "- run: ", ""))
	r.follow()
}

func TestTroubleshooting(t *testing.T) {
	t.Parallel()
	r := open(t, "docs/troubleshooting.md")
	r.run(`export POSTRIDER_DATABASE=sqlite:app.db
		postrider migrate up
		postrider write --topic orders --key o-17 --payload '{}'`)
	r.follow()
}

func TestBranches(t *testing.T) {
	t.Parallel()
	open(t, "docs/guides/branches.md").follow()
}

func TestLargePayloads(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	r, nats := open(t, "docs/guides/large-payloads.md"), testenv.StartNATS(t, testenv.NATSConfig{})
	r.run(fmt.Sprintf(`export DATABASE_URL='%[1]s' POSTRIDER_DATABASE='%[1]s' POSTRIDER_BROKER='%[2]s?create_stream=true'
		export POSTRIDER_RELAY__PUBLISH_TIMEOUT=1m
		postrider migrate up`, testenv.Postgres(t).Database(t), nats.URL()))
	r.followUpTo("retry")
	nats.Reload(testenv.NATSConfig{MaxPayload: 8 << 20})
	nats.Restart()
	r.follow()
}

// The customer is in every table that the page names, and another customer is beside them.
func TestErasing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	r, pg := open(t, "docs/guides/erasing.md"), testenv.Postgres(t)
	r.run(fmt.Sprintf(`export DATABASE_URL='%s' BILLING_URL='%s' NATS_URL='%s'`,
		pg.Database(t), pg.Database(t), testenv.StartNATS(t, testenv.NATSConfig{}).URL()))
	r.save("consumer.sql", `
		INSERT INTO inbox_version VALUES ('billing', 'customers', 'customer-42', 1);
		INSERT INTO inbox_dead (consumer, identity, topic, key, class, cause) VALUES ('billing', '1', 'orders', 'o-17', 'rejected', '')`)
	r.save("postrider.yaml", `{databases: [{url: "${DATABASE_URL}"}], routes: [{destination: "shop.{topic}"}],
  brokers: [{url: "${NATS_URL}", options: {create_stream: true}}]}`)
	r.run(`postrider migrate up
		postrider migrate up --database "$BILLING_URL" --consumer billing
		psql "$BILLING_URL" -v ON_ERROR_STOP=1 -f consumer.sql
		postrider write --topic customers --key customer-42 --payload '"dead"'
		postrider cancel --all --yes
		postrider write --topic customers --key customer-42 --payload '"delivered"'
		postrider write --topic customers --key customer-421 --payload '"another customer"'
		postrider write --topic orders --key o-17 --payload '{"customer": "customer-42"}'
		postrider relay --once
		postrider write --topic customers --key customer-42 --payload '"pending"'
		postrider consume --name billing --database "$BILLING_URL" --from "$NATS_URL?stream=shop" --to file:billing.jsonl >consume.log 2>&1 &`)
	r.await(`[ "$(psql "$BILLING_URL" -Atc 'SELECT count(*) FROM consume_billing_delivered')" = 3 ]`)
	r.follow()

	erased := regexp.MustCompile(fmt.Sprintf(`customer-42\b|o-17|%x`, `"customer-42"`))
	for _, database := range []string{"$DATABASE_URL", "$BILLING_URL"} {
		dump := r.run(`pg_dump --data-only "` + database + `"`)
		if erased.MatchString(dump) || !strings.Contains(dump, "customer-421") {
			t.Errorf("%s should have only the other customer:\n%s", database, dump)
		}
	}
}

func TestUninstalling(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	r := open(t, "docs/guides/uninstalling.md")
	r.run(fmt.Sprintf(`export POSTRIDER_DATABASE='%[1]s' OWNER_URL='%[1]s' POSTRIDER_BROKER=file:events.jsonl
		postrider migrate up --tail`, testenv.Postgres(t).Database(t)))
	tables := r.run(`psql "$OWNER_URL" -Atc "SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p', 'v') AND NOT relispartition"`)
	const tablesPage = "docs/reference/tables-and-columns.md"
	listed, err := os.ReadFile(filepath.Join(repository, tablesPage))
	testutil.Must(t, err)
	for table := range strings.FieldsSeq(tables) {
		if !regexp.MustCompile("(?m)^\\| [^|]*`" + table + "`").Match(listed) {
			t.Errorf("%s does not list the table %s", tablesPage, table)
		}
	}
	r.run(`postrider migrate up --consumer billing
		psql "$OWNER_URL" -c "SELECT inbox_claim('billing', '1')"
		postrider write --topic orders --key 18 --payload '"dead"'
		postrider cancel --all --yes
		postrider write --topic orders --key 18 --payload '"pending"'`)
	r.follow()
}

// No cluster is at hand, so the check runs beside the configuration that the chart would mount.
// It connects to nothing.
func TestEKS_TheRelayAcceptsTheValues(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	helm := testenv.Cached(t, "tools/kubernetes-helm/bin/helm")
	r := open(t, "docs/guides/eks.md", "kubectl -n postrider exec deploy/postrider -- ", "")
	render := func(more ...string) string {
		args := []string{"template", "postrider", repository + "/deploy/helm/postrider", "--kube-version", "1.30.0", "-f", filepath.Join(r.dir, "values.yaml")}
		out, err := exec.CommandContext(t.Context(), helm, append(args, more...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("helm: %v\n%s", err, out)
		}
		return string(out)
	}
	manifests := render()
	for _, want := range []string{`serviceAccountName: "postrider"`, "mountPath: /etc/rds", "/postrider:2026-01-31", "kind: PodMonitor", "kind: PrometheusRule"} {
		if !strings.Contains(manifests, want) {
			t.Errorf("the manifests lack %s", want)
		}
	}
	for _, block := range codeBlock.FindAllStringSubmatch(r.page, -1) {
		if block[1] == "json" && !json.Valid([]byte(block[2])) {
			t.Errorf("not JSON:\n%s", block[2])
		}
	}

	_, config, _ := strings.Cut(render("--show-only", "templates/configmap.yaml"), "postrider.yaml: |\n")
	r.save("postrider.yaml", strings.NewReplacer("/run/secrets/postrider", r.dir, "/etc/rds", r.dir).Replace(config))
	r.save("admin-token", "a-long-random-text")
	r.save("read-token", "another-long-random-text")
	r.save("bundle.pem", certificate(t))
	r.run("unset POSTRIDER_ADMIN__LISTEN; export AWS_EC2_METADATA_DISABLED=true")
	r.follow()
}

// certificate returns some certificate in PEM.
func certificate(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(testenv.StartNATS(t, testenv.NATSConfig{TLS: true}).CAFile())
	testutil.Must(t, err)
	return string(text)
}
