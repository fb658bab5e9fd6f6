package mysqlserver

import "time"

// QuickPeek is the time of a fetch in one round trip that the read budget does not count. A healthy
// outbox is then read as often as the linger time says, and only slower fetches become rarer.
const QuickPeek = time.Millisecond
