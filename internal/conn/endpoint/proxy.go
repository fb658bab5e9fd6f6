package endpoint

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
)

// ProxyRefusal is the OnProxyConnectResponse of every [http.Transport] that can use a proxy. Without
// it, the error is only the status text, which reads like an answer of the server behind the proxy.
func ProxyRefusal(_ context.Context, proxy *url.URL, _ *http.Request, answer *http.Response) error {
	if answer.StatusCode == http.StatusOK {
		return nil
	}
	return fmt.Errorf("the proxy %s refused the connection with %d %s", proxy.Host, answer.StatusCode, http.StatusText(answer.StatusCode))
}
