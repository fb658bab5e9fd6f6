package pubsub

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/postrider/postrider/broker/internal/errclass"
	"github.com/postrider/postrider/relay"
)

// TestErrorCodes goes through every error code of gRPC.
func TestErrorCodes(t *testing.T) {
	t.Parallel()
	classes := map[codes.Code]errclass.Class{
		codes.Canceled:           errclass.Unknown,
		codes.Unknown:            errclass.Unknown,
		codes.InvalidArgument:    errclass.Rejected,
		codes.DeadlineExceeded:   errclass.Unknown,
		codes.NotFound:           errclass.Unavailable,
		codes.AlreadyExists:      errclass.Unknown,
		codes.PermissionDenied:   errclass.Unavailable,
		codes.ResourceExhausted:  errclass.Unavailable,
		codes.FailedPrecondition: errclass.Unavailable,
		codes.Aborted:            errclass.Unknown,
		codes.OutOfRange:         errclass.Unknown,
		codes.Unimplemented:      errclass.Unknown,
		codes.Internal:           errclass.Unknown,
		codes.Unavailable:        errclass.Unavailable,
		codes.DataLoss:           errclass.Unknown,
		codes.Unauthenticated:    errclass.Unavailable,
	}
	for code := codes.Canceled; code <= codes.Unauthenticated; code++ {
		c := &call{b: new(Broker)}
		if got := errclass.Of(c.explain(t.Context(), &relay.Event{}, status.Error(code, "refused"))); got != classes[code] {
			t.Errorf("%s: %s, want %s", code, got, classes[code])
		}
	}
}
