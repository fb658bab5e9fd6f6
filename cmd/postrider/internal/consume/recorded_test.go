package consume

import (
	"testing"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/wire"
)

func FuzzParseInboxID(f *testing.F) {
	f.Add("postrider/shop", "0198c2a4-0000-7000-8000-000000000001", uint8(0))
	f.Add("postrider/shop", "0198c2a4-0000-7000-8000-000000000001", uint8(2))
	f.Add("postrider/my%20shop", "shop/public.events/17", uint8(1))
	f.Add("the shop", "a generation 3", uint8(0))
	f.Add("shop", "generation", uint8(4))
	f.Add(unknownSource, "17", uint8(0))
	f.Add("orders#digest-7de598b3ff8a99638e1f9bf49260baa0", uuid, uint8(1))
	f.Fuzz(func(t *testing.T, source, id string, generation uint8) {
		if source == "" || id == "" || len(source)+len(id) > maxID/4 {
			return
		}
		var r wire.Received
		r.Source, r.Identity, r.Generation = source, id, int(generation)
		if _, err := outbox.ParseID(id); err == nil && !derivedSource.MatchString(source) {
			source = ""
		}
		for _, substitute := range []bool{false, true} {
			entry := inboxID(r, substitute)
			if gotSource, gotID := ParseInboxID(entry); gotSource != source || gotID != id || IsSubstitute(entry) != substitute {
				t.Errorf("entry %q has the source %q and the id %q, want %q and %q", entry, gotSource, gotID, source, id)
			}
		}
	})
}
