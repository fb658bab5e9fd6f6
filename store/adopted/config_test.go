package adopted

import (
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/outbox"
)

func TestConfig_RefusesANegativePublishTimeout(t *testing.T) {
	t.Parallel()
	err := Config{Dialect: outbox.Postgres, PublishTimeout: -time.Second}.withDefaults().validate()
	if !errclass.IsMisconfigured(err) || !strings.Contains(err.Error(), "publish_timeout: -1s is negative") {
		t.Errorf("got %v", err)
	}
}
