package kafka_test

import (
	"testing"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/internal/test/cloudeventstest"
	"github.com/postrider/postrider/internal/test/testenv"
)

func TestCloudEventsSDK_ReadsTheRecords(t *testing.T) {
	t.Parallel()
	server := testenv.Kafka(t)
	d := newTarget(t, server, kafka.Config{URL: server.URL()})
	// One partition keeps the records in order.
	cloudeventstest.Run(t, cloudeventstest.Kafka, d.Broker, d.Destination+":0", func() (out []cloudeventstest.Message) {
		for _, r := range read(t, server, d.Destination) {
			m := cloudeventstest.Message{Headers: map[string]string{}, Body: r.Value}
			for _, h := range r.Headers {
				m.Headers[h.Key] = string(h.Value)
			}
			out = append(out, m)
		}
		return out
	})
}
