package storeapi

import (
	"reflect"
	"testing"

	"github.com/postrider/postrider/relay/driver"
)

func TestAddTopic_SumsCountsAndKeepsTheOldest(t *testing.T) {
	topic := driver.TopicReport{PendingEvents: 1, HeldEvents: 2, ScheduledEvents: 3, DeadEvents: 4, OldestPendingSeconds: 5}
	var r driver.Report
	AddTopic(&r, topic)
	AddTopic(&r, topic)
	want := driver.Report{
		PendingEvents: 2, HeldEvents: 4, ScheduledEvents: 6, DeadEvents: 8, OldestPendingSeconds: 5, Topics: []driver.TopicReport{topic, topic},
	}
	if !reflect.DeepEqual(r, want) {
		t.Errorf("got %+v, want %+v", r, want)
	}
}
