package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/relay"
)

// Check implements [relay.Checker]. It looks at the topics that have taken events.
func (b *Broker) Check(ctx context.Context) ([]relay.Finding, error) {
	return b.check(ctx, b.topics.names(), -1)
}

// CheckDestination implements [relay.DestinationChecker].
func (b *Broker) CheckDestination(ctx context.Context, destination string) ([]relay.Finding, error) {
	if b.cfg.Encoder != nil {
		if destination = b.cfg.Encoder.Topic(UnescapeToken(destination)); destination == "" {
			return nil, errors.ErrUnsupported
		}
	}
	name, partition, err := splitDestination(destination)
	if err != nil {
		return []relay.Finding{{Problem: err.Error(), Hint: "correct the route's destination"}}, nil
	}
	return b.check(ctx, []string{name}, partition)
}

// check looks at one partition of the topics, or at all if partition is negative.
func (b *Broker) check(ctx context.Context, names []string, partition int) ([]relay.Finding, error) {
	client, err := b.connect()
	if err != nil {
		return nil, err
	}
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	req.IncludeTopicAuthorizedOperations = true
	req.Topics = []kmsg.MetadataRequestTopic{} // nil would be all of them
	for _, name := range names {
		asked := kmsg.NewMetadataRequestTopic()
		asked.Topic = new(name)
		req.Topics = append(req.Topics, asked)
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, b.connectError(ctx, err)
	}
	var found []relay.Finding
	var partitions [][]kmsg.MetadataResponseTopicPartition // of each topic that is looked at
	configs := kmsg.NewPtrDescribeConfigsRequest()
	for _, t := range resp.Topics {
		code := kerr.TypedErrorForCode(t.ErrorCode)
		if code == kerr.UnknownTopicOrPartition && b.cfg.CreateTopic {
			if err := b.requestTopic(ctx, client, *t.Topic, true); err != nil {
				found = append(found, relay.Finding{Problem: fmt.Sprintf("topic %q: %v", *t.Topic, err), Hint: relay.HintOf(err)})
			}
			continue // it is made for the first event
		}
		if code == nil && t.AuthorizedOperations != notTold && t.AuthorizedOperations&(1<<kmsg.ACLOperationWrite) == 0 {
			code = kerr.TopicAuthorizationFailed
		}
		if code != nil {
			found = append(found, relay.Finding{Problem: fmt.Sprintf("topic %q: %v", *t.Topic, code), Hint: hints[code]})
			continue
		}
		asked := kmsg.NewDescribeConfigsRequestResource()
		asked.ResourceType, asked.ResourceName = kmsg.ConfigResourceTypeTopic, *t.Topic
		asked.ConfigNames = []string{minInSync, unclean}
		configs.Resources = append(configs.Resources, asked)
		partitions = append(partitions, t.Partitions)
	}
	if len(partitions) == 0 {
		return found, nil
	}
	settings, err := settingsOf(ctx, client, configs)
	if err != nil {
		return nil, b.connectError(ctx, err)
	}
	for i, asked := range configs.Resources {
		name := asked.ResourceName
		found = slices.Concat(found, obstacle(name, partitions[i], partition, settings[name]), judge(name, fewestCopies(partitions[i]), settings[name]))
	}
	return found, nil
}

const (
	minInSync = "min.insync.replicas"
	unclean   = "unclean.leader.election.enable"
	// notTold is in place of the operations that the user may do, from older servers.
	notTold = math.MinInt32
)

func (t *topics) names() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Sorted(maps.Keys(t.known))
}

func fewestCopies(partitions []kmsg.MetadataResponseTopicPartition) int {
	fewest := 0
	for i, p := range partitions {
		if n := len(p.Replicas); i == 0 || n < fewest {
			fewest = n
		}
	}
	return fewest
}

// settingsOf returns the settings of topics or nodes by their names; nil for one whose
// settings the user may not see.
func settingsOf(ctx context.Context, client kmsg.Requestor, req *kmsg.DescribeConfigsRequest) (map[string]map[string]string, error) {
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	out := map[string]map[string]string{}
	for _, r := range resp.Resources {
		if r.ErrorCode != 0 {
			continue
		}
		settings := map[string]string{}
		for _, c := range r.Configs {
			if c.Value != nil {
				settings[c.Name] = *c.Value
			}
		}
		out[r.ResourceName] = settings
	}
	return out, nil
}

// obstacle reports the first partition that cannot accept an event now. If wanted is not
// negative, only that partition matters.
func obstacle(topic string, partitions []kmsg.MetadataResponseTopicPartition, wanted int, settings map[string]string) []relay.Finding {
	report := func(partition int, problem, hint string) []relay.Finding {
		return []relay.Finding{{Problem: fmt.Sprintf("partition %d of topic %q %s", partition, topic, problem), Hint: hint}}
	}
	if wanted >= len(partitions) {
		return report(wanted, "does not exist", "give the topic more partitions, or correct the route's destination")
	}
	least, _ := strconv.Atoi(settings[minInSync]) // 0 if the setting is hidden
	for _, p := range partitions {
		switch number := int(p.Partition); {
		case wanted >= 0 && number != wanted:
		case p.Leader < 0:
			return report(number, "has no leader", "start the nodes that hold its replicas")
		case len(p.ISR) < min(least, len(p.Replicas)):
			return report(number, "has too few in-sync replicas", hints[kerr.NotEnoughReplicas])
		}
	}
	return nil
}

// judge says where the accept of a topic is weaker than it looks.
func judge(topic string, copies int, settings map[string]string) []relay.Finding {
	var found []relay.Finding
	add := func(hint, format string, args ...any) {
		found = append(found, relay.Finding{Problem: fmt.Sprintf("topic %q ", topic) + fmt.Sprintf(format, args...), Hint: hint})
	}
	if settings == nil {
		add("allow the broker's user DescribeConfigs on the topic", "has settings that the broker's user may not see")
	}
	least, err := strconv.Atoi(settings[minInSync])
	switch {
	case copies < 2:
		add("use a replication factor of 3, and min.insync.replicas=2", "has one copy: what its node loses is lost, and while it is down the relay waits")
	case err == nil && least < 2:
		add("set min.insync.replicas=2", "accepts events that a single node has, as soon as the others are behind")
	case err == nil && least >= copies:
		add("lower min.insync.replicas, or add a replica", "takes no events while any one of its %d nodes is down", copies)
	}
	if settings[unclean] == "true" {
		add("set unclean.leader.election.enable=false", "may give the lead to a node that lacks accepted events, which are lost then")
	}
	return found
}
