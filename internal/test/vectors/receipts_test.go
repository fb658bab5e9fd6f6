package vectors

import (
	"testing"

	"github.com/postrider/postrider/internal/protocol/webhooksig"
)

func TestReceipts(t *testing.T) {
	t.Parallel()
	for _, c := range Load[struct {
		Name, Secret, ID, Timestamp, Receipt string
		Status                               int
		Valid                                bool
	}](t, "receipts.json") {
		secrets, err := webhooksig.ParseSecrets(c.Secret)
		if err != nil {
			t.Fatal(err)
		}
		if got := webhooksig.Receipt(secrets[0], c.ID, c.Timestamp, c.Status); (got == c.Receipt) != c.Valid {
			t.Errorf("%s: the receipt is %s", c.Name, got)
		}
		if got := webhooksig.VerifyReceipt(secrets, c.ID, c.Timestamp, c.Status, c.Receipt); got != c.Valid {
			t.Errorf("%s: accepted: %v", c.Name, got)
		}
	}
}
