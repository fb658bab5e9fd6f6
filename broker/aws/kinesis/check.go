package kinesis

import (
	"context"
	"errors"
	"fmt"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"github.com/postrider/postrider/broker/aws/internal/resource"
	"github.com/postrider/postrider/broker/aws/internal/session"
	"github.com/postrider/postrider/relay"
)

// Check implements [relay.Checker]. It looks at the streams that events went to;
// before the first one it asks only whether Kinesis answers.
func (b *Broker) Check(ctx context.Context) ([]relay.Finding, error) {
	return b.session.Check(ctx, b.session.Used(), b.checkStream, func(c *kinesis.Client) (any, error) {
		return c.ListStreams(ctx, &kinesis.ListStreamsInput{Limit: sdk.Int32(1)})
	})
}

// CheckDestination implements [relay.DestinationChecker]. Only a record shows whether the
// stream may be written to, so a stream without findings gives [errors.ErrUnsupported]. A dry
// run is no substitute, because a server that does not know the parameter stores the record.
func (b *Broker) CheckDestination(ctx context.Context, destination string) ([]relay.Finding, error) {
	return b.session.CheckResource(ctx, resource.Stream, destination, b.checkStream)
}

func (b *Broker) checkStream(ctx context.Context, l *session.Link[*kinesis.Client], stream string) ([]relay.Finding, error) {
	name := resource.Name(stream)
	var found []relay.Finding
	add := func(hint, format string, args ...any) {
		found = append(found, relay.Finding{Problem: fmt.Sprintf("stream %q ", name) + fmt.Sprintf(format, args...), Hint: hint})
	}
	in := &kinesis.DescribeStreamSummaryInput{}
	in.StreamName, in.StreamARN = nameOrARN(stream)
	out, err := l.Client.DescribeStreamSummary(ctx, in)
	if session.Denied(err) { // publishing needs no such permission
		add("allow the relay's role kinesis:DescribeStreamSummary", "cannot be inspected")
		return found, nil
	}
	if err != nil {
		meaning := b.session.Failed(ctx, l, 1, err)
		if _, missing := errors.AsType[*types.ResourceNotFoundException](err); !missing {
			return nil, fmt.Errorf("describe kinesis stream %q: %w", name, meaning)
		}
		add(relay.HintOf(meaning), "does not exist")
		return found, nil
	}
	about := out.StreamDescriptionSummary
	if about == nil {
		return nil, fmt.Errorf("describe kinesis stream %q: an answer without a description", name)
	}
	if about.StreamStatus == types.StreamStatusCreating || about.StreamStatus == types.StreamStatusDeleting {
		add("wait until the stream is active, or create it again if it was deleted", "has the status %s", about.StreamStatus)
	}
	if about.RecordDistributionStrategy == types.RecordDistributionStrategyAuto {
		add("set the stream's record distribution strategy to USER_PARTITION_KEY", "ignores partition keys, so it keeps no order")
	}
	if size := max(int(sdk.ToInt32(about.MaxRecordSizeInKiB))<<10, defaultRecordBytes); size < b.expectedBytes {
		add("raise MaxRecordSizeInKiB of the stream, or lower max_bytes", "takes records of up to %d bytes, and max_bytes is %d", size, b.expectedBytes)
	}
	return found, nil
}
