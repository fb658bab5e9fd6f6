package mysql

import "testing"

func TestDecoder_AnEmptyFirstPayloadIsNoTombstone(t *testing.T) {
	var d decoder
	if got := d.payload([]byte{}); got == nil || len(got) != 0 {
		t.Errorf("payload %#v", got)
	}
}
