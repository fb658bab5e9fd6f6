package postgres

import (
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
)

func TestConfig_RefusesNegativeDurations(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]Config{
		"dead_retention":    {DeadRetention: -time.Second},
		"max_backoff":       {MaxBackoff: -time.Second},
		"publish_timeout":   {PublishTimeout: -time.Second},
		"statement_timeout": {StatementTimeout: -time.Second},
		"connect_timeout":   {ConnectTimeout: -time.Second},
	} {
		err := c.withDefaults().validate()
		if !errclass.IsMisconfigured(err) || !strings.Contains(err.Error(), name+": -1s is negative") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
