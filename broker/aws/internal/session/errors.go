package session

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/postrider/postrider/broker/aws/internal/batch"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay"
)

// kind is what an error code of AWS speaks of.
type kind int

const (
	other    kind = iota // nothing that is known
	login                // the credentials
	right                // what they may do
	missing              // the destination
	throttle             // the rate
	key                  // the KMS key that encrypts it
	content              // the message
)

var kinds = map[string]kind{
	"ExpiredToken": login, "ExpiredTokenException": login, "InvalidClientTokenId": login, "UnrecognizedClientException": login,
	"InvalidToken": login, "InvalidAccessKeyId": login, "SignatureDoesNotMatch": login, "InvalidSignatureException": login,
	"IncompleteSignature": login, "IncompleteSignatureException": login, "MissingAuthenticationToken": login,
	"MissingAuthenticationTokenException": login, "RequestExpired": login, "AuthFailure": login, "InvalidSecurity": login,

	"AccessDenied": right, "AccessDeniedException": right, "AuthorizationError": right, "AuthorizationErrorException": right,
	"NotAuthorized": right, "OptInRequired": right, "NotAuthorizedForSourceException": right,

	"QueueDoesNotExist": missing, "NonExistentQueue": missing, "QueueDeletedRecently": missing,
	"NotFound": missing, "NotFoundException": missing, "ResourceNotFoundException": missing,

	"OverLimit": throttle, "TooManyRequestsException": throttle, "RequestLimitExceeded": throttle, "SlowDown": throttle,
	"ProvisionedThroughputExceededException": throttle, "LimitExceededException": throttle,

	"InvalidMessageContents": content, "BatchRequestTooLong": content, "InvalidParameterValue": content,
	"InvalidParameterValueException": content, "InvalidParameter": content, "InvalidParameterException": content,
	"ParameterValueInvalid": content, "ValidationError": content, "ValidationException": content, "MissingParameter": content,
	"InvalidAttributeName": content, "InvalidAttributeValue": content, "InvalidArgumentException": content,
}

func kindOf(code string) kind {
	code = code[strings.LastIndexByte(code, '.')+1:] // AWS.SimpleQueueService.NonExistentQueue, KMS.DisabledException
	switch {
	case kinds[code] != other:
		return kinds[code]
	case strings.Contains(code, "Throttl"):
		return throttle
	case len(code) > 3 && strings.EqualFold(code[:3], "kms"):
		return key
	}
	return other
}

// Refused says what the service's refusal of one entry of a batch means.
func (s Service) Refused(code, message string, senderFault bool) error {
	err := fmt.Errorf("refused: %s", code)
	switch k := kindOf(code); {
	case strings.HasPrefix(code, "KMS."), k != other && k != content:
		return s.ofDestination(k, code, message)
	case senderFault && k == other: // the sender's fault, but not the message's: a disabled endpoint, say
		return s.ofDestination(k, code, message)
	case senderFault && tooLarge(code, message):
		return s.oversized(code)
	case senderFault:
		return relay.Permanent(err)
	}
	return err // the service's own trouble: the event is sent again, and it does not count
}

// Entry returns the result of one entry of a batch for Kinesis or EventBridge, which do not
// say who is at fault. receipt is the sequence number or id of an accepted entry.
func (s Service) Entry(receipt, errorCode, message *string) error {
	switch code := sdk.ToString(errorCode); code {
	case "":
		if sdk.ToString(receipt) == "" {
			return errors.New("an answer that neither accepts nor refuses it")
		}
		return nil
	case "InternalFailure", "InternalException":
		return fmt.Errorf("trouble of the service: %s", code)
	case "MalformedDetail":
		return relay.Permanent(relay.Hint(fmt.Errorf("refused: %s", code), "keep the payload's JSON within 1,000 levels, and its integers within 64 bits"))
	case "InvalidArgument":
		return relay.Rejected(fmt.Errorf("refused: %s", code))
	case "NotAuthorizedForDetailTypeException": // the bus takes events of other types
		return relay.Rejected(relay.Hint(fmt.Errorf("refused: %s", code), "allow the event's type as events:detail-type in the policy of the event bus"))
	default:
		return s.ofDestination(kindOf(code), code, sdk.ToString(message))
	}
}

// Failed says what the error of a request with n entries means. forget reports that
// the client's credentials are no good, or may be those of somebody else.
func (s Service) Failed(ctx context.Context, n int, err error) (meaning error, forget bool) {
	api, ok := errors.AsType[smithy.APIError](err)
	if !ok {
		return unanswered(ctx, err)
	}
	if from, ok := lender(err); ok {
		return s.ofDestination(login, fmt.Sprintf("%s says %s", from, api.ErrorCode()), ""), true
	}
	code, k := api.ErrorCode(), kindOf(api.ErrorCode())
	if strings.HasPrefix(api.ErrorMessage(), "Invalid parameter: TopicArn") {
		k = missing // SNS's words for a topic of another region
	}
	status := 0
	if response, ok := errors.AsType[*smithyhttp.ResponseError](err); ok {
		status = response.HTTPStatusCode()
	}
	if status == http.StatusRequestEntityTooLarge {
		k = content
	}
	switch {
	case k == content && n > 1:
		return fmt.Errorf("%w: %s", batch.ErrTogether, code), false
	case k == content && (status == http.StatusRequestEntityTooLarge || tooLarge(code, api.ErrorMessage())):
		return s.oversized(code), false
	case code == "InvalidMessageContents":
		return relay.Permanent(fmt.Errorf("refused: %s", code)), false
	case k == content:
		// It may be how this broker is set up, so it must not make a dead letter.
		return relay.Rejected(fmt.Errorf("refused: %s", code)), false
	case k == other && status >= 500 && status != http.StatusServiceUnavailable:
		return fmt.Errorf("trouble of the service: %s", code), false
	}
	return s.ofDestination(k, code, api.ErrorMessage()), k == login || k == right
}

// Denied reports that the service knows the caller, who may not do this.
func Denied(err error) bool {
	api, ok := errors.AsType[smithy.APIError](err)
	_, lent := lender(err)
	return ok && !lent && kindOf(api.ErrorCode()) == right
}

// lender names the service that refused to lend credentials (STS, SSO, the
// machine's), if that is what ended the request: its codes are those of a refused
// message, too.
func lender(err error) (service string, ok bool) {
	request, ok := errors.AsType[*smithy.OperationError](err)
	if !ok {
		return "", false
	}
	inner, ok := errors.AsType[*smithy.OperationError](request.Err)
	if !ok {
		return "", false
	}
	return inner.ServiceID, true
}

// tooLarge reports a refusal for size, which mostly shares its code with other causes.
func tooLarge(code, message string) bool {
	return strings.HasSuffix(code, "BatchRequestTooLong") || sizeMessage.MatchString(message)
}

// sizeMessage matches the words of SQS, SNS, Kinesis and EventBridge, in this order.
var sizeMessage = regexp.MustCompile(`must be shorter|too long|data' failed to satisfy constraint: Member must have length less|size of the entries`)

func (s Service) oversized(code string) error {
	hint := "make the event smaller"
	if s.SizeSetting != "" {
		hint += ", or raise " + s.SizeSetting + " of the " + s.Target
	}
	return errclass.TooLarge(relay.Permanent(relay.Hint(fmt.Errorf("refused as too large: %s", code), hint)))
}

func (s Service) ofDestination(k kind, code, message string) error {
	err := fmt.Errorf("refused: %s", code)
	hint := ""
	switch k {
	case login:
		// The message is left out: that of a wrong signature repeats the session's token.
		hint = "renew the credentials, and see that the clock is right; they are read again with the next try"
	case right:
		err = fmt.Errorf("refused: %s: %s", code, message)
		hint = "allow the relay's role to send: " + s.Actions
	case missing:
		hint = "create the " + s.Target + ", or correct the route's destination, the region or the account"
	case key:
		hint = "allow the relay's role to use the KMS key: kms:GenerateDataKey and kms:Decrypt"
	}
	return relay.Unavailable(relay.Hint(err, hint))
}

// unanswered is for a request without an answer of the service.
func unanswered(ctx context.Context, err error) (meaning error, forget bool) {
	if cause := context.Cause(ctx); cause != nil {
		return fmt.Errorf("no answer: %w", cause), false
	}
	if sent, ok := errors.AsType[*smithyhttp.RequestSendError](err); ok {
		err = sent.Err
		if u, ok := errors.AsType[*url.Error](err); ok {
			err = u.Err
		}
		if unreached(err) {
			return relay.Unavailable(fmt.Errorf("no connection: %w", err)), false
		}
		if errors.Is(err, context.DeadlineExceeded) {
			return fmt.Errorf("no answer within request_timeout: %w", err), false
		}
		return fmt.Errorf("no answer: %w", err), false
	}
	if _, ok := errors.AsType[*smithy.DeserializationError](err); ok {
		return errors.New("an answer that cannot be read"), false
	}
	if _, ok := errors.AsType[*processcreds.ProviderError](err); ok {
		err = errors.New("credential_process failed") // its text may hold what the process printed
	}
	return relay.Unavailable(relay.Hint(fmt.Errorf("request not made: %w", err), "see the region and the credentials of the SDK's default chain")), true
}

// unreached reports an error from before anything was sent.
func unreached(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok && (op.Op == "dial" || op.Op == "proxyconnect") {
		return true
	}
	_, ok := errors.AsType[*tls.CertificateVerificationError](err)
	return ok
}
