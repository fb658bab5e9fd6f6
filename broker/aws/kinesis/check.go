package kinesis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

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
	l, err := b.session.Link(ctx)
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	streams := slices.Sorted(maps.Keys(b.used))
	b.mu.Unlock()
	if len(streams) == 0 {
		_, err := l.Client.ListStreams(ctx, &kinesis.ListStreamsInput{Limit: sdk.Int32(1)})
		if err != nil && !session.Denied(err) { // publishing needs no such permission
			return nil, fmt.Errorf("list the streams of kinesis: %w", b.session.Failed(ctx, l, 1, err))
		}
	}
	var found []relay.Finding
	for _, stream := range streams {
		of, err := b.checkStream(ctx, l, stream)
		if err != nil {
			return nil, err
		}
		found = append(found, of...)
	}
	return found, nil
}

// CheckDestination implements [relay.DestinationChecker]. Only a record shows whether the
// stream may be written to, so a stream without findings gives [errors.ErrUnsupported]. A dry
// run is no substitute, because a server that does not know the parameter stores the record.
func (b *Broker) CheckDestination(ctx context.Context, destination string) ([]relay.Finding, error) {
	l, err := b.session.Link(ctx)
	if err != nil {
		return nil, err
	}
	stream, err := resource.Stream.Resolve(destination, l.Region, b.cfg.Account)
	if err != nil {
		return []relay.Finding{{Problem: err.Error(), Hint: relay.HintOf(err)}}, nil
	}
	found, err := b.checkStream(ctx, l, stream)
	if err == nil && len(found) == 0 {
		return nil, errors.ErrUnsupported
	}
	return found, err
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
