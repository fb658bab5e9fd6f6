package pubsub_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"cloud.google.com/go/iam/apiv1/iampb"
	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"cloud.google.com/go/pubsub/v2/pstest"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestCheck(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	b := newBroker(t, f.Addr)
	want := func(text string) {
		t.Helper()
		found, err := b.Check(t.Context())
		testutil.Must(t, err)
		if text == "" && len(found) > 0 || text != "" && (len(found) != 1 || !strings.Contains(found[0].Problem, text) || found[0].Hint == "") {
			t.Errorf("%+v, want %q", found, text)
		}
	}
	want("")
	if found, err := b.CheckDestination(t.Context(), "orders"); err != nil || len(found) != 1 || !strings.Contains(found[0].Problem, "there is no topic") {
		t.Errorf("%+v, %v, want a missing topic", found, err)
	}
	_ = publishOne(t, b, event("e", ""))
	want("there is no topic")
	f.createBare(t, "orders")
	want("no subscription")
	if _, err := f.GServer.CreateSubscription(context.Background(), &pubsubpb.Subscription{
		Name: "projects/shop/subscriptions/s", Topic: "projects/shop/topics/orders", AckDeadlineSeconds: 10,
	}); err != nil {
		t.Fatal(err)
	}
	want("")
	if _, err := newBroker(t, testenv.UnusedAddr(t)).Check(t.Context()); !relay.IsUnavailable(err) {
		t.Errorf("no service: %v, want unavailable", err)
	}
}

// TestCheck_PublisherOnly: an account that may publish and not look is no broker that
// cannot be reached.
func TestCheck_PublisherOnly(t *testing.T) {
	t.Parallel()
	for _, call := range []string{"GetTopic", "ListTopicSubscriptions"} {
		server := pstest.NewServer(pstest.WithErrorInjection(call, codes.PermissionDenied, "not authorized"))
		defer server.Close()
		if _, err := server.GServer.CreateTopic(t.Context(), &pubsubpb.Topic{Name: "projects/shop/topics/orders"}); err != nil {
			t.Fatal(err)
		}
		if found, err := newBroker(t, server.Addr).CheckDestination(t.Context(), "orders"); err != nil || len(found) != 1 || !strings.Contains(found[0].Hint, "roles/pubsub.viewer") {
			t.Errorf("%s: %v, %v; want one finding about the role", call, found, err)
		}
	}
}

// ordersOnly grants permissions on the topic "orders", and on no other.
type ordersOnly struct {
	iampb.UnimplementedIAMPolicyServer
}

func (*ordersOnly) TestIamPermissions(_ context.Context, r *iampb.TestIamPermissionsRequest) (*iampb.TestIamPermissionsResponse, error) {
	granted := new(iampb.TestIamPermissionsResponse)
	if r.Resource == "projects/shop/topics/orders" {
		granted.Permissions = r.Permissions
	}
	return granted, nil
}

func TestCheckDestination_NeedsThePermissionToPublish(t *testing.T) {
	t.Parallel()
	server := pstest.NewServerWithCallback(0, func(s *grpc.Server) { iampb.RegisterIAMPolicyServer(s, new(ordersOnly)) })
	defer server.Close()
	for topic, want := range map[string]int{"orders": 0, "bills": 1} {
		kept := &pubsubpb.Topic{Name: "projects/shop/topics/" + topic, MessageRetentionDuration: durationpb.New(time.Hour)}
		if _, err := server.GServer.CreateTopic(t.Context(), kept); err != nil {
			t.Fatal(err)
		}
		found, err := newBroker(t, server.Addr).CheckDestination(t.Context(), topic)
		if err != nil || len(found) != want || want > 0 && !strings.Contains(found[0].Hint, "roles/pubsub.publisher") {
			t.Errorf("%s: %v, %v, want %d about the role", topic, found, err, want)
		}
	}
}
