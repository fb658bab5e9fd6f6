// Package webhook publishes each event as one HTTP POST request.
//
// An event counts as accepted when the receiver responds with a 2xx status. The receiver
// should store the event before it responds.
//
// # How Publish works
//
// Keys are sent concurrently, up to Config.Concurrency requests per host. The next event of
// a key is sent after the previous one was accepted. After any failure, the later events
// of that key are not sent and report relay.ErrHeld. A URL that answers with Retry-After or 410
// gets no further request from the calls that have begun.
//
// # Untrusted URLs
//
// A URL may come from event data, and its host may be resolved by an untrusted name
// server. Therefore:
//
//   - Values from an event are encoded. Each stays one path segment, even on servers that
//     decode a path before they resolve "..".
//   - The broker checks the IP address that it dials, not the host name.
//   - Redirects are never followed. If the URL comes from an event, only the status,
//     Retry-After and Date of a response are used, unless Config.QuoteResponses is set.
//
// # Signatures
//
// Each request is signed according to Standard Webhooks when it is sent. A retry has a new
// timestamp and uses the secrets that the file or Config.SecretURL has at that time.
//
// Each URL is a separate failure domain; see [Broker.Destination].
package webhook
