package importer

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/test/testutil"
)

// withAvro gives a converter Confluent's class and a URL. In more, # stands for its prefix.
func withAvro(name, more string) string {
	return name + "=" + avroConverter + strings.ReplaceAll(";#schema.registry.url=http://r;"+more, "#", name+".")
}

func TestPlan_TakesTheSettingsOfAvroConverter(t *testing.T) {
	plain := config.Registry{URL: "http://r"}
	for options, want := range map[string]config.AvroConverter{
		"#schemas.enable=false;#use.latest.version=true":        {Registry: plain, Schema: config.RegisterSchema},
		"#auto.register.schemas=false;#connect.meta.data=false": {Registry: plain, OmitMetadata: true},
		"#auto.register.schemas=false;#use.latest.version=true": {Registry: plain, Schema: config.LatestSchema},
		"#scrub.invalid.names=true;#schema.registry.url=${env:URL}": {
			Registry: config.Registry{URL: "${KEY_REGISTRY_URL}"}, Schema: config.RegisterSchema, ScrubNames: true,
		},
		"#basic.auth.credentials.source=USER_INFO;#schema.registry.basic.auth.user.info=key:hunter2": {
			Registry: config.Registry{URL: "http://r", Username: "${KEY_REGISTRY_USERNAME}", Password: "${KEY_REGISTRY_PASSWORD}"}, Schema: config.RegisterSchema,
		},
		"#bearer.auth.credentials.source=OAUTHBEARER;#bearer.auth.issuer.endpoint.url=https://idp/token;#bearer.auth.client.id=connect;#bearer.auth.client.secret=hunter2;#bearer.auth.scope=read": {
			Registry: config.Registry{URL: "http://r", OAuth: config.OAuth{TokenURL: "https://idp/token", ClientID: "connect", ClientSecret: "${KEY_REGISTRY_CLIENT_SECRET}", Scope: "read"}},
			Schema:   config.RegisterSchema,
		},
		"#bearer.auth.token=hunter2;#bearer.auth.logical.cluster=lsrc-1;#bearer.auth.identity.pool.id=pool-1": {
			Registry: config.Registry{URL: "http://r", TokenFile: "${KEY_REGISTRY_TOKEN_FILE}", LogicalCluster: "lsrc-1", IdentityPool: "pool-1"}, Schema: config.RegisterSchema,
		},
	} {
		plan, err := planOf(t, withAvro("key.converter", options))
		testutil.Must(t, err)
		if r := plan.Routers[0]; r.KeyConverter != config.ConverterAvro || r.KeyAvro != want || r.ValueAvro != (config.AvroConverter{}) {
			t.Errorf("%s: got %+v", options, r)
		}
		text, err := (&config.Config{Brokers: []config.Broker{{Debezium: plan.Routers}}}).BriefYAML()
		if shown := string(text) + strings.Join(plan.Warnings, ""); err != nil || strings.Contains(shown, "hunter2") || strings.Contains(shown, "$${KEY") {
			t.Errorf("%v\n%s", err, shown)
		}
	}
}

func TestReadRegistry_CopiesNoURLWithCredentials(t *testing.T) {
	o := options{report: &report{}, all: map[string]string{"schema.registry.url": "https://key:hunter2@r"}}
	if r := readRegistry(o, "value"); r.URL != "${VALUE_REGISTRY_URL}" || len(o.warnings) != 1 || o.err() != nil {
		t.Errorf("got %+v, %+v", r, o.report)
	}
}

func TestPlan_TakesAvroConverterAsADelegate(t *testing.T) {
	delegate := "value.converter=BinaryDataConverter;" + withAvro("value.converter.delegate.converter.type", "")
	for changes, want := range map[string]string{"@o.table.field.event.payload=raw": "bytes", "@o.table.fields.additional.placement=n:envelope": "avro"} {
		plan, err := planOf(t, delegate+changes)
		testutil.Must(t, err)
		isAvro := want == config.ConverterAvro
		if r := plan.Routers[0]; r.ValueConverter != want || r.ValueAvro.Registry.IsSet() != isAvro || (r.EnvelopeName == "app.public.a") != isAvro {
			t.Errorf("%s: got %+v", changes, r)
		}
	}
}

func TestPlan_RefusesAnOptionOfAvroConverterByName(t *testing.T) {
	for _, option := range []string{
		"use.schema.id=7", "use.latest.with.metadata=a", "rule.executors._default_.param.secret=hunter2", "context.name.strategy=com.example.S",
		"value.subject.name.strategy=io.confluent.kafka.serializers.subject.RecordNameStrategy", "ignore.default.for.nullables=true",
		"value.schema.id.serializer=io.confluent.kafka.serializers.schema.id.HeaderSchemaIdSerializer", "schema.registry.url=mock://r",
	} {
		name, _, _ := strings.Cut(option, "=")
		if _, err := planOf(t, withAvro("value.converter", "#"+option)); err == nil || !strings.Contains(err.Error(), "value.converter."+name) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v", option, err)
		}
	}
	if _, err := planOf(t, withAvro("header.converter", "")); err == nil || !strings.Contains(err.Error(), "header.converter: "+avroConverter) {
		t.Error(err)
	}
}
