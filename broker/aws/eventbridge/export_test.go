package eventbridge

// Age makes the last lookup of a bus too old to rely on. No Publish may be running.
func (b *Broker) Age(address string) {
	known := b.bus(address)
	known.seen = known.seen.Add(-busAge)
}
