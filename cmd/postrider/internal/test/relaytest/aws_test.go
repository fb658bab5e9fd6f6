package relaytest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/sqs"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
)

// TestSQS: a URL and the environment suffice.
func TestSQS(t *testing.T) {
	t.Parallel()
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "AKIDTEST", "AWS_SECRET_ACCESS_KEY": clitest.Canary} {
		if err := os.Setenv(name, value); err != nil { // t.Setenv is not for parallel tests, and nothing else here reads them
			t.Fatal(err)
		}
	}
	endpoint, number := testenv.Moto(t).URL(), fmt.Sprintf("%016x", rand.Uint64())
	name := "orders-" + number + ".fifo"
	client := sqs.New(sqs.Options{BaseEndpoint: &endpoint, Region: "eu-west-1", Credentials: credentials.NewStaticCredentialsProvider("AKIDTEST", "x", "")})
	queue, err := client.CreateQueue(t.Context(), &sqs.CreateQueueInput{QueueName: &name, Attributes: map[string]string{"FifoQueue": "true"}})
	if err != nil {
		t.Fatal(err)
	}
	d := clitest.NewFileDB(t)
	d.CreateFile(t)
	clitest.Must(t, d.Env(), "migrate", "up")
	clitest.Must(t, d.Env(), "write", "--topic", "orders."+number, "--key", "7", "--payload", "hello")
	clitest.Must(t, append(d.Env(), "POSTRIDER_BROKER=sqs://eu-west-1?fifo=true&request_timeout=1m&endpoint="+endpoint), "relay", "--once")
	out, err := client.ReceiveMessage(context.WithoutCancel(t.Context()), &sqs.ReceiveMessageInput{QueueUrl: queue.QueueUrl})
	if err != nil || len(out.Messages) != 1 || *out.Messages[0].Body != "hello" {
		t.Errorf("received %v, %v", out, err)
	}
}

// TestAWS_Mistakes are found without a connection, and show nothing secret.
func TestAWS_Mistakes(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t)
	for url, word := range map[string]string{
		"sqs://AKID:" + clitest.Canary + "@eu-west-1": "credentials come from",
		"sns://eu-west-1/12":                          "12 digits",
		"sns://?colour=red":                           `"colour"`,
		"kinesis://eu-west-1?fifo=true":               "not an option of kinesis",
		"eventbridge://?source=aws.s3":                `not begin with "aws."`,
	} {
		clitest.Contains(t, clitest.Exits(t, clitest.ExitMistake, append(d.Env(), "POSTRIDER_BROKER="+url), "config", "check").Errors, word)
	}
}
