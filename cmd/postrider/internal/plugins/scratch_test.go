package plugins

import (
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

func TestNewScratch_KeepsTestEventsAwayFromDebeziumsTopics(t *testing.T) {
	b := config.Broker{URL: "stdout:", Debezium: []config.Debezium{{}}}
	if _, err := NewScratch(t.Context(), &b, "scratch"); err != nil || b.Debezium != nil {
		t.Errorf("routers %v, %v", b.Debezium, err)
	}
}
