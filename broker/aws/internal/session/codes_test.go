package session

import (
	"strings"
	"testing"

	"github.com/aws/smithy-go"

	"github.com/postrider/postrider/broker/internal/errclass"
)

// TestErrorCodes goes through the error types of SQS and SNS in the SDK, and the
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
		// Errors of all services, and a code that is not known yet.
		{`AccessDeniedException ExpiredToken IncompleteSignature InvalidAction InvalidClientTokenId MissingAction
			MissingAuthenticationToken NotAuthorized OptInRequired RequestExpired ServiceUnavailable ThrottlingException
			SomethingNew`, errclass.Unavailable, errclass.Unavailable},
	} {
		for code := range strings.FieldsSeq(c.codes) {
			meaning, _ := Failed(t.Context(), 1, &smithy.GenericAPIError{Code: code})
			if got := errclass.Of(meaning); got != c.request {
				t.Errorf("%s for a request: %s, want %s", code, got, c.request)
			}
			if got := errclass.Of(Refused(code, "", true)); got != c.entry {
				t.Errorf("%s for an entry: %s, want %s", code, got, c.entry)
			}
		}
	}
	for _, code := range []string{"InternalError", "InternalFailure", "InvalidParameter"} {
		if got := errclass.Of(Refused(code, "", false)); got != errclass.Unknown {
			t.Errorf("%s for an entry without SenderFault: %s, want unknown", code, got)
		}
	}
}
