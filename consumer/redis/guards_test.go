package redis_test

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/receive/sourcelog"
	"github.com/postrider/postrider/internal/test/testenv"
)

// A position moves to where a read has ended, so a read must pass no entry that it does not return.
func TestLog_AFailedReadIsNoEmptyRange(t *testing.T) {
	for cause, command := range map[string]string{
		"WRONGTYPE":       "SET STREAM text",
		"sequence number": "XADD STREAM 1-99999999 data a",
	} {
		s := newStream(t, testenv.Redis(t), "")
		s.do(command)
		log := s.open().Log()
		records, next, err := log.Read(t.Context(), sourcelog.Partition{}, 0, 1<<40, 10)
		log.Close()
		if err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%d records up to %d and the error %v, want %q", len(records), next, err, cause)
		}
	}
}
