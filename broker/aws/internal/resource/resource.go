// Package resource turns destinations into the names and ARNs of AWS resources.
package resource

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws/arn"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/internal/percent"
	"github.com/postrider/postrider/relay"
)

// ARN returns the ARN of a resource.
func ARN(service, region, account, resource string) string {
	return arn.ARN{Partition: partition(region), Service: service, Region: region, AccountID: account, Resource: resource}.String()
}

// partitions maps the start of a region's name to its partition. The SDK does not export its list.
var partitions = map[string]string{
	"cn-": "aws-cn", "eusc-": "aws-eusc", "us-gov-": "aws-us-gov",
	"us-iso-": "aws-iso", "us-isob-": "aws-iso-b", "eu-isoe-": "aws-iso-e", "us-isof-": "aws-iso-f",
}

func partition(region string) string {
	for prefix, name := range partitions {
		if strings.HasPrefix(region, prefix) {
			return name
		}
	}
	return "aws"
}

// Kind is a kind of resource whose names have letters, digits, ".", "-" and "_".
type Kind struct {
	// service and prefix are as in arn:aws:SERVICE:REGION:ACCOUNT:PREFIXname.
	service, prefix string
	noun            string
	maxLength       int
}

// The kinds.
var (
	Stream = Kind{service: "kinesis", prefix: "stream/", noun: "stream", maxLength: 128}
	Bus    = Kind{service: "events", prefix: "event-bus/", noun: "event bus", maxLength: 256}
)

var (
	wellFormed    = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)
	accountNumber = regexp.MustCompile(`^[0-9]{12}$`)
)

// Resolve returns the name or ARN by which a request addresses a destination. It is an ARN if
// the destination is one, or if account is not empty.
//
// It refuses what AWS would report with the same code as an invalid event. An event's values
// are escaped, so they can only make a name too long. Any other fault is a mistake in the
// route, which must not turn all its events into dead letters.
func (k Kind) Resolve(destination, region, account string) (string, error) {
	name := destination
	if parsed, err := arn.Parse(destination); err == nil {
		var ok bool
		name, ok = strings.CutPrefix(parsed.Resource, k.prefix)
		if !ok || parsed.Partition == "" || parsed.Service != k.service || parsed.Region != region || !accountNumber.MatchString(parsed.AccountID) {
			return "", relay.Unavailable(relay.Hint(fmt.Errorf("no %s of the broker's region can have the ARN that the route makes", k.noun),
				"correct the broker's region, or give the destination the form "+ARN(k.service, region, "ACCOUNT", k.prefix+"NAME")))
		}
	} else if account != "" {
		destination = ARN(k.service, region, account, k.prefix+name)
	}
	valid := wellFormed.MatchString(name)
	if valid && len(name) <= k.maxLength {
		return destination, nil
	}
	err := fmt.Errorf("no %s can have the name that the route makes", k.noun)
	rule := fmt.Sprintf(`the name has up to %d letters, digits, ".", "-" and "_"`, k.maxLength)
	if !valid {
		return "", relay.Unavailable(relay.Hint(err, rule+": correct the route's destination"))
	}
	return "", relay.Permanent(relay.Hint(err, rule+": shorten the event's topic, or correct the route's destination"))
}

// Name returns the name in a result of [Kind.Resolve].
func Name(address string) string { return address[strings.LastIndexByte(address, '/')+1:] }

// EscapeTopic escapes each part of a topic with [aws.EscapeToken], and keeps the dots.
func EscapeTopic(topic string) string { return percent.EscapeParts(topic, ".", aws.EscapeToken) }
