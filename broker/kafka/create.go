package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/broker/internal/options"
	"github.com/postrider/postrider/relay"
)

// safeReplicas is the least number of replicas with which a topic outlives a node and goes on.
const safeReplicas = 3

// requestTopic asks the cluster to create a topic, or only whether it would. A cluster's defaults
// often keep one copy, so it asks for better, and for less only if the cluster refuses.
func (b *Broker) requestTopic(ctx context.Context, client *kgo.Client, name string, validateOnly bool) error {
	plain := b.cfg.Topic
	options.Default(&plain.ReplicationFactor, -1)
	// From Kafka 2.4 on, a trial tells what the defaults are.
	answer, err := b.askForTopic(ctx, client, name, plain, true)
	if err != nil {
		return err
	}
	for _, wanted := range append(saferTopics(b.cfg.Topic, answer), plain) {
		if answer, err = b.askForTopic(ctx, client, name, wanted, validateOnly); err != nil {
			return err
		}
		if code := answer.ErrorCode; code != kerr.InvalidReplicationFactor.Code && code != kerr.PolicyViolation.Code && code != kerr.InvalidConfig.Code {
			break
		}
	}
	switch code := kerr.TypedErrorForCode(answer.ErrorCode); code {
	case nil, kerr.TopicAlreadyExists:
		return nil
	case kerr.InvalidTopicException:
		return relay.Permanent(relay.Hint(fmt.Errorf("make it: %w", code),
			`Kafka refuses a name that differs from an existing topic only in "." and "_": give the route another destination`))
	default:
		return relay.Unavailable(relay.Hint(fmt.Errorf("make it: %w", code),
			"allow the broker's user to create topics, check partitions, replication_factor and topic_settings, or create the topic yourself"))
	}
}

// saferTopics returns what to ask for, best first. defaults is what the cluster would make of t.
func saferTopics(t Topic, defaults kmsg.CreateTopicsResponseTopic) (safer []Topic) {
	factors := []int{max(t.ReplicationFactor, int(defaults.ReplicationFactor))}
	if t.ReplicationFactor == 0 && factors[0] < safeReplicas {
		factors = []int{safeReplicas, 2, -1}
	}
	given := map[string]string{}
	for _, c := range defaults.Configs {
		if c.Value != nil {
			given[c.Name] = *c.Value
		}
	}
	for _, factor := range factors {
		settings := map[string]string{}
		if least, _ := strconv.Atoi(given[minInSync]); least < 2 && factor >= safeReplicas {
			settings[minInSync] = "2"
		}
		if given[unclean] == "true" {
			settings[unclean] = "false"
		}
		maps.Copy(settings, t.Settings)
		safer = append(safer, Topic{Partitions: t.Partitions, ReplicationFactor: factor, Settings: settings})
		if factor >= safeReplicas { // a policy may forbid only the settings
			safer = append(safer, Topic{Partitions: t.Partitions, ReplicationFactor: factor, Settings: t.Settings})
		}
	}
	return safer
}

func (b *Broker) askForTopic(ctx context.Context, client *kgo.Client, name string, t Topic, validateOnly bool) (answer kmsg.CreateTopicsResponseTopic, _ error) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.ValidateOnly = validateOnly
	wanted := kmsg.NewCreateTopicsRequestTopic()
	wanted.Topic, wanted.NumPartitions, wanted.ReplicationFactor = name, int32(t.Partitions), int16(t.ReplicationFactor)
	for name, value := range t.Settings {
		setting := kmsg.NewCreateTopicsRequestTopicConfig()
		setting.Name, setting.Value = name, new(value)
		wanted.Configs = append(wanted.Configs, setting)
	}
	req.Topics = append(req.Topics, wanted)
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return answer, b.connectError(ctx, err)
	}
	if len(resp.Topics) != 1 {
		return answer, errors.New("make it: the answer is not about one topic")
	}
	return resp.Topics[0], nil
}
