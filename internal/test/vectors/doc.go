// Package vectors reads the test vectors in sdk/vectors, which the libraries of all
// languages share. Its tests run them against the Go packages. The vectors of SQS run in
// broker/aws/internal/vectors, because only that module may require the AWS SDK.
package vectors
