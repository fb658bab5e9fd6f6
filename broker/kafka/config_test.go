package kafka_test

import (
	"testing"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/internal/test/testutil"
)

const secret = "s3cret-of-the-broker"

func TestParse(t *testing.T) {
	t.Parallel()
	all := adaptertest.AllOptions(kafka.Options(), map[string]string{
		"create_topic": "true", "tls": "true", "batch_bytes": "3", "max_request_bytes": "3", "partitions": "3", "replication_factor": "3",
		"connect_timeout": "3s", "request_timeout": "3s", "sasl_extensions": "logicalCluster=lkc-1",
		"topic_settings": "cleanup.policy=compact,delete min.insync.replicas=2",
	})
	c, err := kafka.Parse("kafka://host", all)
	testutil.Must(t, err)
	if c.Topic.Settings["cleanup.policy"] != "compact,delete" || c.Topic.Settings["min.insync.replicas"] != "2" {
		t.Errorf("topic settings %v", c.Topic.Settings)
	}
	// Every field can be set by an option, but for those that the configuration
	// has elsewhere, and those that only Go can spell.
	adaptertest.WantFieldsSet(t, c, "URLFile", "Login", "Dial", "Token", "AWSCredentials", "Encoder")
	adaptertest.WantFieldsSet(t, c.Topic)
	_, err = kafka.Parse("kafka://host?batch_bytes=x&nope=1", map[string]string{"create_topic": "perhaps"})
	adaptertest.WantNamed(t, err, "batch_bytes", "nope", "create_topic")
}

func TestNew_Refuses(t *testing.T) {
	t.Parallel()
	adaptertest.WantRefused(t, kafka.New, secret, []kafka.Config{
		{},
		{URL: "host:9092"},
		{URL: "http://host"},
		{URL: "kafka://u:" + secret + "@"},
		{URL: "kafka://u:" + secret + "%zz@host"},
		{URL: "kafka://u:" + secret + "@host:port"},
		{URL: "kafka://host/path"},
		{URL: "kafka://host", URLFile: "x"},
		{URL: "kafka://host", SASL: "GSSAPI"},
		{URL: "kafka://host", SASL: "OAUTHBEARER"},
		{URL: "kafka://host", TokenFile: "x"},
		{URL: "kafka://host", Compression: "brotli"},
		{URL: "kafka://host", TLS: kafka.TLS{CertFile: "x"}},
		{URL: "kafka://host", BatchBytes: -1},
		{URL: "kafka://host", MaxRequestBytes: -1},
		{URL: "kafka://host", MaxRequestBytes: 100},
		{URL: "kafka://host", RequestTimeout: 1},
	})
	for _, url := range []string{"kafka://host", "kafka://u:p@a,b:9092,[::1]:9093"} {
		if _, err := kafka.New(kafka.Config{URL: url}); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
}
