package plugins

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"

	"github.com/postrider/postrider/broker/amqp10"
	"github.com/postrider/postrider/internal/test/servicebustest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// inProcess answers the Azure SDK's requests without a socket.
type inProcess http.HandlerFunc

func (f inProcess) Do(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	f(w, r)
	response := w.Result()
	response.Request = r
	return response, nil
}

func TestEntraToken_LogsInToServiceBus(t *testing.T) {
	const authority = "https://127.0.0.1"
	for name, value := range map[string]string{
		"AZURE_TOKEN_CREDENTIALS": "EnvironmentCredential", // the chain then has no other source
		"AZURE_AUTHORITY_HOST":    authority, "AZURE_TENANT_ID": "tenant", "AZURE_CLIENT_ID": "relay", "AZURE_CLIENT_SECRET": "secret",
		"AZURE_REGIONAL_AUTHORITY_NAME": "", "MSAL_FORCE_REGION": "", // a region could be looked up
	} {
		t.Setenv(name, value)
	}
	issued := 0
	entra := inProcess(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/openid-configuration"):
			fmt.Fprintf(w, `{"token_endpoint":"%[1]s/token","authorization_endpoint":"%[1]s/authorize","issuer":"%[1]s/v2.0"}`, authority+"/tenant")
		case strings.HasPrefix(r.FormValue("scope"), "https://servicebus.azure.net//.default") && r.FormValue("client_secret") == "secret":
			issued++
			fmt.Fprint(w, `{"access_token":"granted","expires_in":3600,"token_type":"Bearer"}`)
		default:
			w.WriteHeader(http.StatusBadRequest)
		}
	})
	bus := servicebustest.Start(t, servicebustest.Config{TLS: true, Entra: func(token string) time.Time {
		return map[string]time.Time{"granted": time.Now().Add(time.Hour)}[token]
	}})
	b, err := amqp10.New(amqp10.Config{
		URL: "sb://" + bus.Addr(), TLS: amqp10.TLS{CAFile: bus.CAFile},
		Token: entraToken(&azidentity.DefaultAzureCredentialOptions{DisableInstanceDiscovery: true, ClientOptions: azcore.ClientOptions{Transport: entra}}),
	})
	testutil.Must(t, err)
	defer b.Close(t.Context())
	for _, queue := range []string{"orders", "invoices"} {
		bus.CreateQueue(queue, true)
		testutil.Must(t, b.Publish(t.Context(), []relay.Event{{DedupID: "1", Destination: queue}})[0])
	}
	if issued != 1 {
		t.Errorf("%d tokens were issued for two queues", issued)
	}
}
