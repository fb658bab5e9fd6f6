package relay

// recordCheck keeps the rows of a held key from overtaking a copy. It owns a read of held keys
// that waits for a fetch.
//
// Another relay may have split the key's first rows, and this one may have a plain route. A fetch
// would show that by the topic's record, but a read of held keys lists no controls. So its rows
// count only after a fetch that was sent later: if that lists no record, no copy waits.
//
// Most reads need no such check. Only a lane's owner splits, and only under a record. So nothing is
// to be feared for a topic of which this relay has seen no record, once it has fetched with its lanes.
type recordCheck struct {
	*env
	membership *membership
	router     *router
	records    *records
	poller     *poller

	informed bool   // a fetch has returned that was sent with all present lanes
	take     func() // of the read that waits
	// These say what the fetch in flight will do.
	informs, checks bool
}

func (c *recordCheck) reset()  { c.informed, c.take, c.informs, c.checks = false, nil, false, false }
func (c *recordCheck) gained() { c.informed, c.informs = false, false }

// admit calls take when the rows of some held keys may enter the buffer.
func (c *recordCheck) admit(reads []KeyRead, take func()) {
	if _, splitter := c.db.Store.(Splitter); splitter {
		for i := range reads {
			if r := &reads[i]; len(r.Rows) > 0 && r.Key.Key != "" && c.doubts(r.Topic) {
				c.take = take
				c.poller.fetchSoon()
				return
			}
		}
	}
	take()
}

func (c *recordCheck) doubts(name string) bool {
	if c.informed && c.membership.leaser != nil && c.records.known[name] == nil {
		return false
	}
	t := c.router.topic(name)
	return t.branch == "" && (t.moving || t.route != nil && t.route.broker != splits) // a split checks the record itself
}

func (c *recordCheck) beginFetch() { c.informs, c.checks = true, c.take != nil }

// fetched follows a fetch whose controls and rows have been taken in.
func (c *recordCheck) fetched() {
	c.informed = c.informs
	if take := c.take; take != nil && c.checks {
		c.take, c.checks = nil, false
		take()
	}
}
