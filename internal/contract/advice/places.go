package advice

import "fmt"

// OwnAddress is for relays that may reach one receiver by different addresses.
const OwnAddress = "if each relay has its own address for one receiver, give the broker the option own_address=true"

// ConfirmMove is for a relay that has another place than its outbox. onlyAddress says that the two are of one kind.
func ConfirmMove(confirmation string, onlyAddress bool) string {
	hint := fmt.Sprintf(`to look at the waiting events without consuming them, run "postrider relay --dry-run"; `+
		`if they are to go there from now on, set relay.confirm_move to %[1]s, or POSTRIDER_RELAY__CONFIRM_MOVE=%[1]s in the environment, or relay.Config.ConfirmMove in Go`, confirmation)
	if onlyAddress {
		hint += "; " + OwnAddress
	}
	return hint
}
