package kinesis_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/awstest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/internal/errclass"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

var event = adaptertest.Event

// put is a request of PutRecords.
type put struct {
	StreamName, StreamARN string
	Records               []struct {
		PartitionKey string
		Data         []byte
	}
}

// fake answers PutRecords without a server. It fails the records whose partition keys are in
// failures with those codes, and accepts the others. requests returns what it was sent.
func fake(t *testing.T, failures map[string]string) (endpoint string, requests func() []put) {
	var mu sync.Mutex
	var seen []put
	endpoint = serve(t, func(r awstest.Request) awstest.Response {
		var p put
		if err := json.Unmarshal(r.Body, &p); err != nil {
			t.Error(err)
		}
		mu.Lock()
		defer mu.Unlock()
		seen = append(seen, p)
		results := slices.Repeat([]string{`{"SequenceNumber":"1"}`}, len(p.Records))
		for i, record := range p.Records {
			if code := failures[record.PartitionKey]; code != "" {
				results[i] = `{"ErrorCode":"` + code + `"}`
			}
		}
		return awstest.JSON(http.StatusOK, `{"Records":[`+strings.Join(results, ",")+`]}`)
	})
	return endpoint, func() []put {
		mu.Lock()
		defer mu.Unlock()
		return seen
	}
}

func serve(t *testing.T, answer func(awstest.Request) awstest.Response) string {
	return awstest.Interpose(t, "http://"+testenv.UnusedAddr(t), answer)
}

func TestS86_EachRecordHasItsOwnResult(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]errclass.Class{"InternalFailure": errclass.Unknown, "ProvisionedThroughputExceededException": errclass.Unavailable} {
		endpoint, requests := fake(t, map[string]string{"b": code})
		errs := newBroker(t, aws.Config{Endpoint: endpoint}).Publish(t.Context(), []relay.Event{
			event("1", "a", "s", nil), event("2", "b", "s", nil), event("3", "b", "s", nil), event("4", "c", "s", nil),
		})
		if errs[0] != nil || errs[1] == nil || errclass.Of(errs[1]) != want || !errors.Is(errs[2], relay.ErrHeld) || errs[3] != nil {
			t.Errorf("%s: %v, want accepted, %s, held, accepted", code, errs, want)
		}
		if got := requests(); len(got) != 1 || len(got[0].Records) != 3 {
			t.Errorf("%s: sent %v, want one request with one record of each key", code, got)
		}
	}
}

func TestThrottling_OtherKeysGoOn(t *testing.T) {
	t.Parallel()
	endpoint, _ := fake(t, map[string]string{"hot": "ProvisionedThroughputExceededException"})
	errs := newBroker(t, aws.Config{Endpoint: endpoint}).Publish(t.Context(), []relay.Event{
		event("1", "hot", "s", nil), event("2", "a", "s", nil), event("3", "a", "s", nil),
	})
	if !relay.IsUnavailable(errs[0]) || relay.RetryDelay(errs[0]) != 0 || errors.Join(errs[1:]...) != nil {
		t.Errorf("%v, want only the first to fail, without a delay for the stream", errs)
	}
}

// TestS71_OnlyASequenceNumberCounts: a status of 200 makes no event accepted.
func TestS71_OnlyASequenceNumberCounts(t *testing.T) {
	t.Parallel()
	for _, body := range []string{`{}`, `{"Records":[{},{}]}`, `{"Records":[{"SequenceNumber":"1"}]}`} {
		b := newBroker(t, aws.Config{Endpoint: serve(t, func(awstest.Request) awstest.Response { return awstest.JSON(http.StatusOK, body) })})
		for _, err := range b.Publish(t.Context(), []relay.Event{event("1", "a", "s", nil), event("2", "b", "s", nil)}) {
			if err == nil || errclass.Of(err) != errclass.Unknown {
				t.Errorf("%s: %v, want an unknown outcome", body, err)
			}
		}
	}
}

func TestS75_Refusals(t *testing.T) {
	t.Parallel()
	for code, hint := range map[string]string{
		"ExpiredTokenException": "credentials", "AccessDeniedException": "kinesis:PutRecords", "ResourceNotFoundException": "create the stream",
		"ProvisionedThroughputExceededException": "", "KMSThrottlingException": "", "KMSDisabledException": "KMS",
	} {
		endpoint := serve(t, func(r awstest.Request) awstest.Response { return r.Refuse(http.StatusBadRequest, code, "m") })
		err := adaptertest.PublishOne(t, newBroker(t, aws.Config{Endpoint: endpoint}), event("e", "", "s", nil))
		if !relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), hint) {
			t.Errorf("%s: %v (hint %q), want unavailable", code, err, relay.HintOf(err))
		}
	}
}

func TestPartitionKey(t *testing.T) {
	t.Parallel()
	hash := func(s string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(s))) }
	longest := strings.Repeat("é", 128)
	for key, want := range map[string]string{"": "id", "a key": "a key", longest: longest, longest + "x": hash(longest + "x"), "\xff": hash("\xff")} {
		endpoint, requests := fake(t, nil)
		testutil.Must(t, adaptertest.PublishOne(t, newBroker(t, aws.Config{Endpoint: endpoint}), event("id", key, "s", nil)))
		if got := requests()[0].Records[0].PartitionKey; got != want {
			t.Errorf("key %q: partition key %q, want %q", key, got, want)
		}
	}
}

func TestPayloadOnly(t *testing.T) {
	t.Parallel()
	endpoint, requests := fake(t, nil)
	b := newBroker(t, aws.Config{Endpoint: endpoint, PayloadOnly: true})
	testutil.Must(t, errors.Join(b.Publish(t.Context(), []relay.Event{event("1", "", "s", []byte{0, 0xff}), event("2", "", "s", nil)})...))
	if got := requests()[0].Records; string(got[0].Data) != "\x00\xff" || got[1].Data == nil || len(got[1].Data) > 0 {
		t.Errorf("sent %v, want the payload, and empty data for the tombstone", got)
	}
}

func TestAccount_AddressesByARN(t *testing.T) {
	t.Parallel()
	endpoint, requests := fake(t, nil)
	testutil.Must(t, adaptertest.PublishOne(t, newBroker(t, aws.Config{Endpoint: endpoint, Account: "999999999999"}), event("e", "", "orders", nil)))
	if got := requests()[0]; got.StreamARN != "arn:aws:kinesis:eu-west-1:999999999999:stream/orders" || got.StreamName != "" {
		t.Errorf("sent to %q, %q", got.StreamName, got.StreamARN)
	}
}

// TestSize_TheStreamDecides: a record above the default limit is sent alone, unless no stream
// could take it.
func TestSize_TheStreamDecides(t *testing.T) {
	t.Parallel()
	endpoint, requests := fake(t, nil)
	events := []relay.Event{event("huge", "", "s", make([]byte, 10<<20)), event("large", "", "s", make([]byte, 1<<20))}
	for i := range 501 {
		events = append(events, event(fmt.Sprint(i), "", "s", nil))
	}
	errs := newBroker(t, aws.Config{Endpoint: endpoint, PayloadOnly: true, Requests: 1}).Publish(t.Context(), events)
	if err := errors.Join(errs[1:]...); !relay.IsPermanent(errs[0]) || err != nil {
		t.Errorf("%v and %v, want only the first event to fail", errs[0], err)
	}
	var sizes []int
	for _, p := range requests() {
		sizes = append(sizes, len(p.Records))
	}
	if !slices.Equal(sizes, []int{1, 500, 1}) {
		t.Errorf("requests of %v records", sizes)
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()
	s := newStream(t)
	b := newBroker(t, aws.Config{Endpoint: testenv.Moto(t).URL(), Account: awstest.Account})
	if found, err := b.Check(t.Context()); err != nil || len(found) > 0 {
		t.Errorf("before the first event: %v, %v", found, err)
	}
	if found, err := b.CheckDestination(t.Context(), s.name); !errors.Is(err, errors.ErrUnsupported) || len(s.readAll(t)) > 0 {
		t.Errorf("a sound stream: %v, %v; want ErrUnsupported, and no record", found, err)
	}
	err := adaptertest.PublishOne(t, b, event("e", "", s.name, bytes.Repeat([]byte("x"), 1<<20)))
	if !relay.IsPermanent(err) || !strings.Contains(relay.HintOf(err), "MaxRecordSizeInKiB") {
		t.Errorf("a record above the stream's limit: %v (hint %q)", err, relay.HintOf(err))
	}
	if err := adaptertest.PublishOne(t, b, event("e", "", "nowhere", nil)); !relay.IsUnavailable(err) {
		t.Errorf("a missing stream: %v, want unavailable", err)
	}
	if found, err := b.Check(t.Context()); err != nil || len(found) != 1 || found[0].Problem != `stream "nowhere" does not exist` {
		t.Errorf("a missing stream: %v, %v", found, err)
	}
}

func TestCheck_Findings(t *testing.T) {
	t.Parallel()
	for summary, hint := range map[string]string{
		`{"MaxRecordSizeInKiB":2048,"RecordDistributionStrategy":"AUTO"}`: "USER_PARTITION_KEY",
		`{"MaxRecordSizeInKiB":2048,"StreamStatus":"CREATING"}`:           "wait",
		`{"MaxRecordSizeInKiB":2047,"StreamStatus":"UPDATING"}`:           "MaxRecordSizeInKiB",
		"": "kinesis:DescribeStreamSummary",
	} {
		b := newBroker(t, aws.Config{MaxBytes: 2 << 20, Endpoint: serve(t, func(r awstest.Request) awstest.Response {
			if summary == "" || r.Action != "DescribeStreamSummary" {
				return r.Refuse(http.StatusBadRequest, "AccessDeniedException", "m")
			}
			return awstest.JSON(http.StatusOK, `{"StreamDescriptionSummary":`+summary+`}`)
		})})
		if found, err := b.Check(t.Context()); err != nil || len(found) > 0 {
			t.Errorf("a role that may not list streams: %v, %v", found, err)
		}
		if found, err := b.CheckDestination(t.Context(), "s"); err != nil || len(found) != 1 || !strings.Contains(found[0].Hint, hint) {
			t.Errorf("%s: %v, %v; want one finding about %s", summary, found, err, hint)
		}
	}
}
