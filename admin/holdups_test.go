package admin

import (
	"fmt"
	"testing"

	"github.com/postrider/postrider/relay"
)

func TestHoldup_HasASeriesWithoutTheLabelCustomers(t *testing.T) {
	t.Parallel()
	ages := withHoldups(byTopic("", "", func(t relay.TopicReport) float64 { return t.OldestPendingSeconds }))
	var got string
	for _, s := range ages.read(relay.DatabaseStatus{Report: &relay.Report{Topics: []relay.TopicReport{
		{Topic: "a", Customers: true, OldestPendingSeconds: 900},
		{Topic: "b", Customers: true, OldestPendingSeconds: 900, HeldUpSeconds: 400},
	}}}) {
		got += fmt.Sprint(s.labels, s.value)
	}
	if want := "[a  true] 900[b  true] 900[b  ] 400"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
