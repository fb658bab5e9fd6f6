package kafka

import "testing"

// The test makes no broker, so none of these hosts is contacted.
func TestRequestLimit_DefaultFollowsTheHost(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]int{
		"kafka://localhost": 100 << 20,
		"kafka://shop.servicebus.windows.net.example.com":               100 << 20,
		"kafka://shop.servicebus.windows.net:9093":                      1_046_528,
		"kafka://Shop.ServiceBus.Windows.Net.":                          1_046_528,
		"kafka://u:p@shop.servicebus.usgovcloudapi.net:9093":            1_046_528,
		"kafka://localhost,shop.servicebus.chinacloudapi.cn:9093":       1_046_528,
		"kafka://shop.servicebus.windows.net?max_request_bytes=9999999": 9_999_999,
	} {
		cfg, err := Parse(url, nil)
		if err != nil {
			t.Fatal(err)
		}
		addr, err := cfg.address()
		if got := cfg.requestLimit(addr.servers); err != nil || got != want {
			t.Errorf("%s: %d, %v; want %d", url, got, err, want)
		}
	}
}
