package eventbridge

import (
	"context"
	"errors"
	"fmt"
	"slices"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/eventbridge"
	"github.com/aws/aws-sdk-go-v2/service/eventbridge/types"

	"github.com/postrider/postrider/broker/aws/internal/resource"
	"github.com/postrider/postrider/broker/aws/internal/session"
	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/relay"
)

// Check implements [relay.Checker]. It looks at the buses that events went to;
// before the first one it asks only whether EventBridge answers. To check a bus's rules,
// "postrider doctor" needs events:ListRules, which publishing does not.
func (b *Broker) Check(ctx context.Context) ([]relay.Finding, error) {
	return b.session.Check(ctx, b.session.Used(), b.checkBus, func(c *eventbridge.Client) (any, error) {
		return c.ListEventBuses(ctx, &eventbridge.ListEventBusesInput{Limit: sdk.Int32(1)})
	})
}

// CheckDestination implements [relay.DestinationChecker]. Only an event shows whether the bus
// may be written to, so a bus without findings gives [errors.ErrUnsupported].
func (b *Broker) CheckDestination(ctx context.Context, destination string) ([]relay.Finding, error) {
	return b.session.CheckResource(ctx, resource.Bus, destination, b.checkBus)
}

func (b *Broker) checkBus(ctx context.Context, l *link, address string) ([]relay.Finding, error) {
	name := resource.Name(address)
	finding := func(problem, hint string) []relay.Finding {
		return []relay.Finding{{Problem: fmt.Sprintf("event bus %q %s", name, problem), Hint: hint}}
	}
	if _, err := l.Client.DescribeEventBus(ctx, &eventbridge.DescribeEventBusInput{Name: &address}); err != nil {
		meaning := b.session.Failed(ctx, l, 1, err)
		if _, missing := errors.AsType[*types.ResourceNotFoundException](err); missing {
			return finding("does not exist", relay.HintOf(meaning)), nil
		}
		if session.Denied(err) {
			return finding("gets no events, because the relay may not check that it exists", relay.HintOf(meaning)), nil
		}
		return nil, fmt.Errorf("describe event bus %q: %w", name, meaning)
	}
	switch enabled, err := hasEnabledRule(ctx, l, address); {
	case session.Denied(err): // publishing needs no such permission
		return finding("cannot be inspected", "allow the relay's role events:ListRules"), nil
	case err != nil:
		return nil, fmt.Errorf("list the rules of event bus %q: %w", name, b.session.Failed(ctx, l, 1, err))
	case !enabled && !b.cfg.AcceptDrops:
		return []relay.Finding{noRule(address)}, nil
	}
	return nil, nil
}

func noRule(address string) relay.Finding {
	return relay.Finding{
		Problem: fmt.Sprintf("event bus %q has no enabled rule: EventBridge accepts events and drops them", resource.Name(address)),
		Hint:    "create its rules before events are published",
	}
}

func (b *Broker) checkRules(ctx context.Context, e *relay.Event) (rule dropguard.Rule, err error) {
	l, address, err := b.session.Resolve(ctx, resource.Bus, e.Destination)
	if err != nil {
		return nil, err
	}
	enabled, err := hasEnabledRule(ctx, l, address)
	// A bus that does not exist has no rule either, and its events get a better error.
	if err == nil && !enabled && b.requireBus(ctx, l, address) == nil {
		rule = dropguard.All(noRule(address))
	}
	if session.Denied(err) {
		err = nil
	}
	return rule, err
}

func hasEnabledRule(ctx context.Context, l *link, address string) (bool, error) {
	in := &eventbridge.ListRulesInput{EventBusName: &address}
	for {
		out, err := l.Client.ListRules(ctx, in)
		if err != nil {
			return false, err
		}
		// A rule without a pattern runs on a schedule, and matches no event.
		if slices.ContainsFunc(out.Rules, func(r types.Rule) bool { return r.State != types.RuleStateDisabled && r.EventPattern != nil }) {
			return true, nil
		}
		if in.NextToken = out.NextToken; sdk.ToString(in.NextToken) == "" {
			return false, nil
		}
	}
}
