package connstr_test

import (
	"testing"

	"github.com/postrider/postrider/internal/conn/connstr"
)

func TestBroker_TakesTheLineOfAnEnvFile(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"export SERVICEBUS_CONNECTION_STRING", "SERVICE_BUS_CONNECTION_STR", "ServiceBus__ConnectionString", "ConnectionStrings__Bus"} {
		p, err := connstr.Broker(name + `="Endpoint=sb://shop.example/;SharedAccessKeyName=n;SharedAccessKey=k"`)
		if p.URL != "sb://n:k@shop.example" {
			t.Errorf("%s: %q, %v", name, p.URL, err)
		}
	}
}
