package session

import (
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws/arn"
)

// ARN returns the ARN of an account's resource in the link's region.
func (l *Link[C]) ARN(service, account, resource string) string {
	return arn.ARN{Partition: partition(l.Region), Service: service, Region: l.Region, AccountID: account, Resource: resource}.String()
}

func partition(region string) string {
	switch {
	case strings.HasPrefix(region, "cn-"):
		return "aws-cn"
	case strings.HasPrefix(region, "us-gov-"):
		return "aws-us-gov"
	}
	return "aws"
}
