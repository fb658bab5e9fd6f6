package horizon

// Expected returns what [Proof.Check] compares an observation with. It is for a write, which
// cannot be repeated after a failed check and so must make the check itself. The horizon holds if
// the table is the same, Drawn is not lower, and the edge has no other event. The caller must not
// change Edge.
func (h Horizon) Expected() Observation {
	return Observation{Table: h.table, Drawn: h.ID, Edge: h.edge}
}
