package e2e

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	apiv1 "cloud.google.com/go/pubsub/v2/apiv1"
	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"cloud.google.com/go/pubsub/v2/pstest"
	"google.golang.org/api/option"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/postrider/postrider/broker/pubsub"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestPubSub(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const subscription = "projects/shop/subscriptions/all"
	server := pstest.NewServer()
	t.Cleanup(func() { _ = server.Close() })
	// The fake keeps order by its clock, so no two messages may have one time.
	var ticks atomic.Int64
	start := time.Now()
	server.SetTimeNowFunc(func() time.Time { return start.Add(time.Duration(ticks.Add(1))) })
	if _, err := server.GServer.CreateTopic(t.Context(), &pubsubpb.Topic{Name: "projects/shop/topics/" + topic}); err != nil {
		t.Fatal(err)
	}
	if _, err := server.GServer.CreateSubscription(t.Context(), &pubsubpb.Subscription{
		Name: subscription, Topic: "projects/shop/topics/" + topic, EnableMessageOrdering: true, AckDeadlineSeconds: 600,
	}); err != nil {
		t.Fatal(err)
	}
	proxy := testenv.Proxy(t, server.Addr)
	b, err := pubsub.New(pubsub.Config{URL: "pubsub://shop", Emulator: proxy.Addr()})
	testutil.Must(t, err)
	far{
		broker:  b,
		restart: proxy.Cut, // the fake itself forgets everything when it ends
		consume: func(ctx context.Context, got func(message)) { consumePubSub(ctx, t, server.Addr, subscription, got) },
	}.run(t)
}

func consumePubSub(ctx context.Context, t *testing.T, address, subscription string, got func(message)) {
	client, err := apiv1.NewSubscriptionAdminClient(ctx, option.WithEndpoint(address), option.WithoutAuthentication(),
		option.WithGRPCDialOption(grpc.WithTransportCredentials(insecure.NewCredentials())))
	if err != nil {
		t.Error(err)
		return
	}
	defer client.Close()
	for ctx.Err() == nil {
		pulled, err := client.Pull(ctx, &pubsubpb.PullRequest{Subscription: subscription, MaxMessages: 1000})
		if err != nil || len(pulled.GetReceivedMessages()) == 0 {
			pause(ctx)
			continue
		}
		var acks []string
		for _, m := range pulled.GetReceivedMessages() {
			headers := pubsub.Headers(m.GetMessage().GetAttributes())
			got(message{id: headers["ce-id"], key: headers["ce-subject"], payload: m.GetMessage().GetData()})
			acks = append(acks, m.GetAckId())
		}
		if err := client.Acknowledge(ctx, &pubsubpb.AcknowledgeRequest{Subscription: subscription, AckIds: acks}); err != nil {
			pause(ctx) // they come again
		}
	}
}
