package session

import (
	"context"
	"net/url"
	"strings"
	"testing"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/internal/errclass"
	"github.com/postrider/postrider/relay"
)

// TestFailed_Credentials: what the service that lends the credentials refuses is no
// refusal of an event, whatever its code.
func TestFailed_Credentials(t *testing.T) {
	t.Parallel()
	for _, code := range []string{"ValidationError", "AccessDenied", "InternalFailure"} {
		client := sqs.New(sqs.Options{
			Region: "eu-west-1", Retryer: sdk.NopRetryer{},
			Credentials: sdk.NewCredentialsCache(sdk.CredentialsProviderFunc(func(context.Context) (sdk.Credentials, error) {
				return sdk.Credentials{}, &smithy.OperationError{ServiceID: "STS", OperationName: "AssumeRole", Err: &smithy.GenericAPIError{
					Code: code, Message: "The requested DurationSeconds exceeds the MaxSessionDuration set for this role.",
				}}
			})),
		})
		url, one := "https://sqs.eu-west-1.amazonaws.com/123456789012/orders", "1"
		_, err := client.SendMessageBatch(t.Context(), &sqs.SendMessageBatchInput{
			QueueUrl: &url, Entries: []types.SendMessageBatchRequestEntry{{Id: &one, MessageBody: &one}},
		})
		for n := 1; n <= 2; n++ {
			meaning, forget := SQS.Failed(t.Context(), n, err)
			if !relay.IsUnavailable(meaning) || relay.HintOf(meaning) == "" || !forget {
				t.Errorf("%s, %d events: %v, forget %v; want unavailable with a hint, and new credentials", code, n, meaning, forget)
			}
		}
	}
}

// TestFailed_OtherRegion: SNS calls the ARN of another region's topic an invalid
// parameter, as it does what is wrong with a message.
func TestFailed_OtherRegion(t *testing.T) {
	t.Parallel()
	err := &smithy.GenericAPIError{Code: "InvalidParameter", Message: "Invalid parameter: TopicArn"}
	for n := 1; n <= 2; n++ {
		if meaning, _ := SQS.Failed(t.Context(), n, err); !relay.IsUnavailable(meaning) || relay.HintOf(meaning) == "" {
			t.Errorf("%d events: %v, want unavailable with a hint", n, meaning)
		}
	}
}

// TestFailed_NoRight: the right credentials may have been put in the place of wrong
// ones that are valid, too.
func TestFailed_NoRight(t *testing.T) {
	t.Parallel()
	if _, forget := SQS.Failed(t.Context(), 1, &smithy.GenericAPIError{Code: "AccessDenied"}); !forget {
		t.Error("the credentials of a caller without the right are kept")
	}
}

// TestErrorCodes goes through the error types of the services in the SDK, and the
// errors that all AWS services share. Each code is tried as the error of a request
// with one event, and as the result of an entry with SenderFault.
func TestErrorCodes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		codes          string
		request, entry errclass.Class
	}{
		// The message is at fault.
		{"InvalidMessageContents BatchRequestTooLong AWS.SimpleQueueService.BatchRequestTooLong", errclass.Permanent, errclass.Permanent},
		{`InvalidParameter InvalidParameterValue ParameterValueInvalid MissingParameter ValidationError ValidationException
			InvalidAttributeName InvalidAttributeValue`, errclass.Rejected, errclass.Permanent},
		// The other errors of SQS.
		{`BatchEntryIdsNotDistinct EmptyBatchRequest InvalidAddress InvalidBatchEntryId InvalidIdFormat InvalidSecurity
			KmsAccessDenied KmsDisabled KmsInvalidKeyUsage KmsInvalidState KmsNotFound KmsOptInRequired KmsThrottled
			KMS.DisabledException MessageNotInflight OverLimit PurgeQueueInProgress QueueDeletedRecently QueueDoesNotExist
			AWS.SimpleQueueService.NonExistentQueue QueueNameExists ReceiptHandleIsInvalid RequestThrottled
			ResourceNotFoundException TooManyEntriesInBatchRequest UnsupportedOperation`, errclass.Unavailable, errclass.Unavailable},
		// The other errors of SNS.
		{`AuthorizationError ConcurrentAccess EndpointDisabled FilterPolicyLimitExceeded InvalidState KMSAccessDenied
			KMSDisabled KMSInvalidState KMSNotFound KMSOptInRequired KMSThrottling NotFound OptedOut
			PlatformApplicationDisabled ReplayLimitExceeded ResourceNotFound StaleTag SubscriptionLimitExceeded
			TagLimitExceeded TagPolicy Throttled TopicLimitExceeded UserError VerificationException`, errclass.Unavailable, errclass.Unavailable},
		// The other errors of Kinesis and EventBridge.
		{"InvalidArgumentException", errclass.Rejected, errclass.Permanent},
		{
			`KMSAccessDeniedException KMSDisabledException KMSInvalidStateException KMSNotFoundException KMSThrottlingException
			LimitExceededException ProvisionedThroughputExceededException ResourceInUseException OperationDisabledException`,
			errclass.Unavailable, errclass.Unavailable,
		},
		// Errors of all services, and a code that is not known yet.
		{`AccessDeniedException ExpiredToken IncompleteSignature InvalidAction InvalidClientTokenId MissingAction
			MissingAuthenticationToken NotAuthorized OptInRequired RequestExpired ServiceUnavailable ThrottlingException
			SomethingNew`, errclass.Unavailable, errclass.Unavailable},
	} {
		for code := range strings.FieldsSeq(c.codes) {
			meaning, _ := SQS.Failed(t.Context(), 1, &smithy.GenericAPIError{Code: code})
			if got := errclass.Of(meaning); got != c.request {
				t.Errorf("%s for a request: %s, want %s", code, got, c.request)
			}
			if got := errclass.Of(SQS.Refused(code, "", true)); got != c.entry {
				t.Errorf("%s for an entry: %s, want %s", code, got, c.entry)
			}
		}
	}
	for _, code := range []string{"InternalError", "InternalFailure", "InvalidParameter"} {
		if got := errclass.Of(SQS.Refused(code, "", false)); got != errclass.Unknown {
			t.Errorf("%s for an entry without SenderFault: %s, want unknown", code, got)
		}
	}
}

// TestErrorCodes_Entry goes through the codes that the SDK documents for an entry of PutRecords
// and PutEvents. The service's message may quote the event, so only that of a denial is shown.
func TestErrorCodes_Entry(t *testing.T) {
	t.Parallel()
	for codes, want := range map[string]errclass.Class{
		"MalformedDetail": errclass.Permanent,
		"InvalidArgument NotAuthorizedForDetailTypeException": errclass.Rejected,
		"InternalFailure InternalException":                   errclass.Unknown,
		`ProvisionedThroughputExceededException ThrottlingException AccessDeniedException InvalidAccountIdException
			NotAuthorizedForSourceException RedactionFailure KMSAccessDeniedException SomethingNew`: errclass.Unavailable,
	} {
		for code := range strings.FieldsSeq(codes) {
			err := EventBridge.Entry(new("id"), &code, new("quoted"))
			if errclass.Of(err) != want || kindOf(code) != right && strings.Contains(err.Error(), "quoted") {
				t.Errorf("%s: %v, want %s", code, err, want)
			}
		}
	}
	if err := Kinesis.Entry(nil, nil, nil); err == nil || errclass.Of(err) != errclass.Unknown {
		t.Errorf("an empty result: %v, want an unknown outcome", err)
	}
}

func TestConfigure_RefusesOptionsOfOtherServices(t *testing.T) {
	t.Parallel()
	all := aws.Config{FIFO: true, Attributes: []string{"a"}, PayloadOnly: true, Source: "s"}
	for _, c := range []struct {
		service Service
		refused string
	}{
		{SQS, "payload_only source"}, {SNS, "payload_only source"}, {Kinesis, "fifo attributes source"}, {EventBridge, "fifo attributes"},
	} {
		_, err := c.service.Configure(all, 1)
		for _, option := range aws.Options() {
			if err == nil || strings.Contains(err.Error(), option+":") != strings.Contains(c.refused, option) {
				t.Errorf("%s, option %s: %v", c.service.Name, option, err)
			}
		}
	}
}

// A large event on a slow link times out on every attempt.
func TestFailed_ATimeoutNamesItsOption(t *testing.T) {
	t.Parallel()
	err, _ := Kinesis.Failed(t.Context(), 1, &smithyhttp.RequestSendError{Err: &url.Error{Op: "Post", Err: context.DeadlineExceeded}})
	if errclass.Of(err) != errclass.Unknown || !strings.Contains(err.Error(), "request_timeout") {
		t.Errorf("%v, want an unknown outcome that names request_timeout", err)
	}
}
