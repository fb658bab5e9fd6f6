package checkup

import (
	"context"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/avro/schemaregistry"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/text/escape"
	"github.com/postrider/postrider/relay"
)

// examineWithSchema is examine followed by a check of the topic's Avro schema, if it has one.
func (a Address) examineWithSchema(ctx context.Context, broker relay.Broker, schemas *schemaregistry.Pool, send bool) Topic {
	if !a.route.Avro.Registry.IsSet() {
		return a.examine(ctx, broker, send)
	}
	found := a.examine(ctx, broker, false)
	if send {
		found.Findings = append(found.Findings, Finding{"no test event was sent, because it would not fit the Avro schema", "leave out --send"})
	}
	if e, static, err := a.event(broker); err == nil {
		found.Findings = appendProblem(found.Findings, schemas.Check(ctx, a.route.Avro, e, static))
	}
	if len(found.Findings) > 0 {
		found.State = "findings"
	}
	return found
}

// examineRegistries checks the registries of a broker's routers, and of its routes that no examined topic has used.
// If the broker is a consumer's destination, it checks that consumer's registry.
func examineRegistries(ctx context.Context, cfg *config.Config, broker string, examined []Address) (findings []Finding) {
	seen := map[config.Registry]bool{}
	for _, a := range examined {
		seen[a.route.Avro.Registry] = true
	}
	for _, r := range cfg.Targets() {
		if r.Broker == broker && !seen[r.Avro.Registry] {
			seen[r.Avro.Registry] = true
			findings = appendProblem(findings, schemaregistry.CheckAccess(ctx, r.Avro.Registry))
		}
	}
	for _, b := range cfg.Brokers {
		for _, r := range b.Registries() {
			if b.Name == broker && !seen[*r] {
				seen[*r] = true
				findings = appendProblem(findings, schemaregistry.CheckAccess(ctx, *r))
			}
		}
	}
	if len(cfg.Consumers) == 1 && len(cfg.Databases) == 1 && cfg.Databases[0].Prefix == cfg.Consumers[0].Prefix() {
		options, _ := cfg.Consumers[0].From.Broker().AllOptions() // the configuration has been checked
		topics := strings.FieldsFunc(options["topic"]+","+options["topics"], func(r rune) bool { return r == ',' || r == ' ' })
		findings = appendProblem(findings, schemaregistry.CheckAccess(ctx, cfg.Consumers[0].Avro.Registry, topics...))
	}
	return findings
}

func appendProblem(findings []Finding, err error) []Finding {
	if err == nil {
		return findings
	}
	return append(findings, Finding{escape.OneLine(err.Error()), relay.HintOf(err)})
}
