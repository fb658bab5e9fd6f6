package awstest

import (
	"bytes"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

// Request is a request of a client to AWS.
type Request struct {
	// Action is the operation: "SendMessageBatch".
	Action string
	// AccessKey is the client's.
	AccessKey string
	// JSON: it speaks a JSON protocol, not the forms of SNS.
	JSON bool
	Body []byte
	// Forward sends the request on, with a body in place of its own.
	Forward func(body []byte) Response
}

// Response is an answer to it.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// Refuse is an error of AWS, in JSON or in the XML of SNS.
func (r Request) Refuse(status int, code, message string) Response {
	if r.JSON {
		return JSON(status, `{"__type":"com.amazonaws.sqs#`+code+`","message":"`+message+`"}`)
	}
	return XML(status, `<ErrorResponse xmlns="http://sns.amazonaws.com/doc/2010-03-31/"><Error><Type>Sender</Type><Code>`+code+
		`</Code><Message>`+message+`</Message></Error><RequestId>r</RequestId></ErrorResponse>`)
}

// JSON is an answer of any service but SNS.
func JSON(status int, body string) Response {
	return Response{status, http.Header{"Content-Type": {"application/x-amz-json-1.0"}}, []byte(body)}
}

// XML is an answer of SNS.
func XML(status int, body string) Response {
	return Response{status, http.Header{"Content-Type": {"text/xml"}}, []byte(body)}
}

// Interpose starts a proxy in front of an endpoint and returns its own. answer is
// called for each request, from several goroutines.
func Interpose(t testing.TB, endpoint string, answer func(Request) Response) string {
	t.Helper()
	transport := &http.Transport{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		_, action, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
		isJSON := action != ""
		if !isJSON {
			form, _ := url.ParseQuery(string(body)) // what is no form has no action
			action = form.Get("Action")
		}
		_, key, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
		key, _, _ = strings.Cut(key, "/")
		resp := answer(Request{action, key, isJSON, body, func(body []byte) Response { return forward(transport, endpoint, r, body) }})
		maps.Copy(w.Header(), resp.Header)
		w.Header().Del("Content-Length")
		w.WriteHeader(resp.Status)
		_, _ = w.Write(resp.Body) // the client may have gone
	}))
	t.Cleanup(func() { server.Close(); transport.CloseIdleConnections() })
	return server.URL
}

func forward(transport *http.Transport, endpoint string, r *http.Request, body []byte) Response {
	failed := Response{Status: http.StatusBadGateway}
	out, err := http.NewRequestWithContext(r.Context(), r.Method, endpoint+r.URL.RequestURI(), bytes.NewReader(body))
	if err != nil {
		return failed
	}
	out.Header = r.Header.Clone()
	resp, err := transport.RoundTrip(out)
	if err != nil {
		return failed
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return failed
	}
	return Response{resp.StatusCode, resp.Header, text}
}
