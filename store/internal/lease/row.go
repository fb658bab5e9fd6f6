package lease

import (
	"github.com/postrider/postrider/internal/contract/stored/heartbeat"
	"github.com/postrider/postrider/relay/driver"
)

// Row is a lease row as a store reads it.
type Row struct {
	Instance    string
	Epoch, Beat int64
	// Started is the row's started_at and Now is the database's clock, both in Unix milliseconds.
	Started, Now         int64
	Host, Version, Claim string
	Protocol             int
	Report               string
}

// Member returns the relay that the row describes, without its lanes.
func (r Row) Member() driver.Member {
	read := heartbeat.Decode(r.Beat, r.Started, r.Now)
	return driver.Member{
		Fence: driver.Fence{Instance: r.Instance, Epoch: r.Epoch}, Beat: r.Beat, Silent: read.Silent, Attends: read.Attends,
		Host: r.Host, Version: r.Version, Claim: r.Claim, Protocol: r.Protocol, Report: r.Report,
	}
}
