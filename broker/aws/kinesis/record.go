package kinesis

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"unicode/utf8"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/envelope"
	"github.com/postrider/postrider/relay"
)

// encode returns an event's record and its size, which counts the partition key.
func (b *Broker) encode(e *relay.Event) (record types.PutRecordsRequestEntry, size int, err error) {
	key := partitionKey(e)
	record.PartitionKey = &key
	switch {
	case !b.cfg.PayloadOnly:
		record.Data, err = envelope.Wrap(e, envelope.Verbatim)
	case e.Payload == nil:
		record.Data = []byte{} // the SDK takes nil for a missing field
	default:
		record.Data = e.Payload
	}
	return record, len(key) + len(record.Data), err
}

// maxKey is the limit of a partition key. AWS states it in characters, and a limit in bytes
// keeps to it however those are counted.
const maxKey = 256

func partitionKey(e *relay.Event) string {
	key := cmp.Or(e.Key, e.Identity)
	if key != "" && len(key) <= maxKey && utf8.ValidString(key) {
		return key
	}
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}

// Read decodes the data of a record, for consumers. It returns [aws.ErrMessage] unless the
// data is an envelope, which it is not with the option PayloadOnly.
func Read(data []byte) (aws.Message, error) { return envelope.Unwrap(data) }
