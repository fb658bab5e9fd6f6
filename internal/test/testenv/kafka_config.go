//go:build unix

package testenv

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// configure writes what a node reads when it starts. Its data folder is made by
// hand: the tool that formats one takes a JVM, and thus seconds.
func (k *KafkaServer) configure(nodes int) error {
	data := filepath.Join(k.proc.dir, "data")
	if err := os.Mkdir(data, 0o755); err != nil {
		return err
	}
	who, err := serverAccount()
	if err != nil {
		return err
	}
	if err := who.own(data); err != nil {
		return err
	}
	meta := fmt.Sprintf("version=1\ncluster.id=cG9zdHJpZGVyLXRlc3RzMQ\nnode.id=%d\ndirectory.id=cG9zdHJpZGVyLWRpci0%dMA\n", k.id, k.id)
	if err := writeFile(filepath.Join(data, "meta.properties"), meta, 0o644); err != nil {
		return err
	}
	identity, err := k.identity()
	if err != nil {
		return err
	}
	listeners := fmt.Sprintf("PLAIN://%s,LOGIN://%s,TLS://%s,LOGINTLS://%s",
		k.Addr(), loopback(k.ports.login), loopback(k.ports.tls), loopback(k.ports.loginTLS))
	replicas := min(nodes, 3)
	settings := []string{
		"process.roles=broker,controller",
		fmt.Sprintf("node.id=%d", k.id),
		"controller.quorum.voters=" + k.voters,
		"controller.listener.names=CONTROLLER",
		"listeners=CONTROLLER://" + loopback(k.ports.controller) + "," + listeners,
		"advertised.listeners=" + listeners,
		"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAIN:PLAINTEXT,LOGIN:SASL_PLAINTEXT,TLS:SSL,LOGINTLS:SASL_SSL",
		"inter.broker.listener.name=PLAIN",
		"log.dirs=" + data,

		"auto.create.topics.enable=false",
		fmt.Sprintf("default.replication.factor=%d", replicas),
		fmt.Sprintf("min.insync.replicas=%d", (replicas+1)/2),
		fmt.Sprintf("offsets.topic.replication.factor=%d", replicas),
		"offsets.topic.num.partitions=1",
		"group.initial.rebalance.delay.ms=0",
		"group.min.session.timeout.ms=1000", // tests kill members of groups

		// How long a node waits at its start for most of the others, which may
		// take their time; it ends after that.
		"initial.broker.registration.timeout.ms=300000",
		// A killed node is noticed after this time. In a cluster, one that is only slow
		// must not drop out of sync just before another is killed.
		fmt.Sprintf("broker.session.timeout.ms=%d", 3000*replicas),
		"broker.heartbeat.interval.ms=500",

		// Small: several servers run beside the tests.
		"log.cleaner.dedupe.buffer.size=2097152",
		"log.cleaner.threads=1",
		"num.network.threads=2",
		"num.io.threads=4",
		"background.threads=2",

		"ssl.keystore.type=PEM",
		"ssl.keystore.location=" + identity,
		"ssl.truststore.type=PEM",
		"ssl.truststore.location=" + k.ca.file("ca.pem"),
		"listener.name.tls.ssl.client.auth=required",

		// Rights hold for who has logged in, and only on what some rule names.
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS",
		"allow.everyone.if.no.acl.found=true",
	}
	const module = "org.apache.kafka.common.security"
	for _, listener := range []string{"login", "logintls"} {
		prefix := "listener.name." + listener + "."
		settings = append(settings,
			prefix+"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
			prefix+"plain.sasl.jaas.config="+module+`.plain.PlainLoginModule required user_plain="plain-secret";`,
			prefix+"scram-sha-256.sasl.jaas.config="+module+".scram.ScramLoginModule required;",
			prefix+"scram-sha-512.sasl.jaas.config="+module+".scram.ScramLoginModule required;",
			prefix+"oauthbearer.sasl.jaas.config="+module+`.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="server";`,
		)
	}
	return writeFile(filepath.Join(k.proc.dir, "server.properties"), strings.Join(settings, "\n")+"\n", 0o600)
}

// identity writes the server's key and certificate into one file, as Kafka wants
// them.
func (k *KafkaServer) identity() (string, error) {
	key, err := os.ReadFile(k.ca.file("server-key.pem"))
	if err != nil {
		return "", err
	}
	cert, err := os.ReadFile(k.ca.file("server.pem"))
	if err != nil {
		return "", err
	}
	file := k.ca.file("identity.pem")
	return file, writeFile(file, string(key)+string(cert), 0o600)
}

// answers reports whether the node knows all nodes of its cluster, and gives
// producers their ids: a port opens some time before that.
func (k *KafkaServer) answers(nodes int) error {
	return k.ask(func(ctx context.Context, c *kgo.Client) error {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{}
		resp, err := req.RequestWith(ctx, c)
		if err == nil && len(resp.Brokers) < nodes {
			err = fmt.Errorf("%d of %d nodes", len(resp.Brokers), nodes)
		}
		if err != nil {
			return err
		}
		id, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, c)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(id.ErrorCode)
	})
}

// ask runs one question with a client of its own, which leaves nothing behind.
func (k *KafkaServer) ask(question func(context.Context, *kgo.Client) error) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(k.Addr()), kgo.RequestRetries(0), kgo.RequestTimeoutOverhead(grace), kgo.DisableClientMetrics())
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	return question(ctx, c)
}
