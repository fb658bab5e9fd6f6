// Package checkup examines the databases and brokers of a configuration, for "postrider doctor", for
// "init" and for the web page.
//
// It knows of a broker what that can say of itself: relay.Checker, relay.DestinationChecker and
// Publish. The checks of a database's server and tables are in internal/operate.
package checkup

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/avro/schemaregistry"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/exit"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/contract/passive"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/text/escape"
	"github.com/postrider/postrider/relay"
)

// Broker is what doctor found out about one broker. The names of its fields are
// stable.
type Broker struct {
	Name string `json:"name"`
	// State is "fine", "findings", or "unreachable", which includes a refused login.
	State    string    `json:"state"`
	Error    string    `json:"error,omitempty"`
	Hint     string    `json:"hint,omitempty"`
	Findings []Finding `json:"findings"`
	Topics   []Topic   `json:"topics"`

	ChecksDestinations bool `json:"-"`
	// Receiver is "broker", "webhook" or "handler".
	Receiver string `json:"-"`
}

// Subject names what was examined.
func (b Broker) Subject() string { return fmt.Sprintf("%s %q", b.Receiver, b.Name) }

func receiverOf(cfg *config.Config, b config.Broker) selfreport.Receiver {
	kind := plugins.TargetOf(b).Kind
	ofConsumer := len(cfg.Databases) > 0 && cfg.Databases[0].IsConsumer()
	switch {
	case ofConsumer && (kind == operate.WebhookKind || strings.HasPrefix(kind, "sql+")):
		return selfreport.Handler
	case kind == operate.WebhookKind:
		return selfreport.Webhook
	}
	return selfreport.Broker
}

// Topic is what doctor found out about where the events of a topic go.
type Topic struct {
	Topic  string `json:"topic"`
	Branch string `json:"branch,omitempty"`
	// State is "fine", "findings", or "unknown": only an event can show it.
	State    string    `json:"state"`
	Findings []Finding `json:"findings"`
}

// Subject names the topic, and the branch if there is one.
func (t Topic) Subject() string {
	if t.Branch == "" {
		return fmt.Sprintf("topic %q", escape.OneLine(t.Topic))
	}
	return fmt.Sprintf("topic %q, branch %q", escape.OneLine(t.Topic), t.Branch)
}

// Finding is something that needs action. Unlike a database's finding, it has no severity, and always makes
// doctor exit with 1.
type Finding struct {
	Problem string `json:"problem"`
	Hint    string `json:"hint,omitempty"`
}

// brokerTime bounds what is asked of one broker.
const brokerTime = time.Minute

// ConnectAndExamine asks one broker. An error is one of configuration.
func ConnectAndExamine(ctx context.Context, stdout io.Writer, cfg *config.Config, b config.Broker, topics []string, send bool, inUse ...Address) (Broker, error) {
	broker, err := plugins.NewBroker(b, stdout)
	if err != nil {
		return Broker{}, exit.Mistake(fmt.Errorf("broker %q: %w", b.Name, err))
	}
	defer broker.Close(context.WithoutCancel(ctx)) //nolint:errcheck // everything was answered
	if !send {
		ctx = passive.With(ctx)
	}
	return ExamineBroker(ctx, cfg, b, broker, topics, send, inUse...), nil
}

// ExamineBroker checks a broker and the destinations of topics. If the broker can check a
// destination without an event, it also checks its share of the addresses in use.
func ExamineBroker(ctx context.Context, cfg *config.Config, b config.Broker, broker relay.Broker, topics []string, send bool, inUse ...Address) Broker {
	found := Broker{Name: b.Name, Receiver: string(receiverOf(cfg, b)), State: "fine", Findings: []Finding{}, Topics: []Topic{}}
	ctx, cancel := context.WithTimeout(ctx, brokerTime)
	defer cancel()
	if err := found.checkServer(ctx, broker); err != nil {
		found.State, found.Error, found.Hint = "unreachable", escape.OneLine(err.Error()), relay.HintOf(err)
		return found
	}
	all := addresses(cfg, b.Name, topics)
	if _, found.ChecksDestinations = broker.(relay.DestinationChecker); found.ChecksDestinations {
		all = addSampled(all, inUse, b.Name)
	}
	var schemas schemaregistry.Pool // so that all topics share an OAuth token
	for _, a := range all {
		found.Topics = append(found.Topics, a.examineWithSchema(ctx, broker, &schemas, send))
	}
	if found.ChecksDestinations && len(all) > 0 { // the broker now knows which streams the topics go to
		if err := found.checkServer(ctx, broker); err != nil {
			found.Findings = append(found.Findings, Finding{escape.OneLine(err.Error()), relay.HintOf(err)})
		}
	}
	found.Findings = append(found.Findings, examineRegistries(ctx, cfg, b.Name, all)...)
	if len(found.Findings) > 0 {
		found.State = "findings"
	}
	return found
}

// checkServer sets the broker's findings, without those that a topic already has.
func (b *Broker) checkServer(ctx context.Context, broker relay.Broker) error {
	checker, ok := broker.(relay.Checker)
	if !ok {
		return nil
	}
	findings, err := checker.Check(ctx)
	if err != nil {
		return err
	}
	b.Findings = slices.DeleteFunc(advices(findings), func(a Finding) bool {
		return slices.ContainsFunc(b.Topics, func(t Topic) bool { return slices.Contains(t.Findings, a) })
	})
	return nil
}

func advices(findings []relay.Finding) []Finding {
	out := make([]Finding, len(findings))
	for i, f := range findings {
		out[i] = Finding{escape.OneLine(f.Problem), escape.OneLine(f.Hint)}
	}
	return out
}
