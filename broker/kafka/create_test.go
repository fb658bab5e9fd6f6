package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestSaferTopics(t *testing.T) {
	cluster := func(factor int16, least, election string) kmsg.CreateTopicsResponseTopic {
		return kmsg.CreateTopicsResponseTopic{ReplicationFactor: factor, Configs: []kmsg.CreateTopicsResponseTopicConfig{
			{Name: minInSync, Value: &least}, {Name: unclean, Value: &election},
		}}
	}
	for _, test := range []struct {
		given    Topic
		defaults kmsg.CreateTopicsResponseTopic
		want     string
	}{
		{Topic{}, cluster(1, "1", "false"), "3 map[min.insync.replicas:2]"},
		{Topic{}, kmsg.CreateTopicsResponseTopic{ReplicationFactor: -1}, "3 map[min.insync.replicas:2]"},
		{Topic{}, cluster(5, "3", "true"), "5 map[unclean.leader.election.enable:false]"},
		{Topic{ReplicationFactor: 3}, cluster(3, "1", "false"), "3 map[min.insync.replicas:2]"},
		{Topic{ReplicationFactor: 1}, cluster(1, "1", "false"), "1 map[]"},
		{Topic{Settings: map[string]string{minInSync: "1"}}, cluster(1, "1", "false"), "3 map[min.insync.replicas:1]"},
	} {
		best := saferTopics(test.given, test.defaults)[0]
		if got := fmt.Sprint(best.ReplicationFactor, " ", best.Settings); got != test.want {
			t.Errorf("%+v on %+v: %s, want %s", test.given, test.defaults, got, test.want)
		}
	}
}
