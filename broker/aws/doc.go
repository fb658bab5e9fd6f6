// Package aws holds what the brokers for AWS share: the configuration, the escaping of
// addresses, and the decoding of received messages. The brokers are in the packages sqs,
// sns, kinesis and eventbridge. They form a separate module, so other applications do not
// depend on the AWS SDK.
//
//	b, err := sqs.New(aws.Config{Region: "eu-west-1"})
package aws
