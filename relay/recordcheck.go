package relay

// recordCheck owns a read of held keys that waits for a fetch. Such a read lists no controls, so its
// rows count only after a later fetch wherever the relay's own list may be too old:
//
//   - The relay has not fetched with its present lanes, so it may not know of a pause.
//   - It has a plain route, and has seen a record of the topic's branches. Another relay may have
//     split the key's first rows. If the later fetch lists no record, no copy waits.
//
// Only a lane's owner splits, and only under a record, so no other read needs the check.
type recordCheck struct {
	*env
	membership *membership
	router     *router
	records    *records
	poller     *poller

	informed bool     // a fetch has returned that was sent with all present lanes
	take     func()   // of the read that waits
	topics   []string // of that read
	partial  bool     // the last fetch has not listed the records
	// These say what the fetch in flight will do.
	informs, checks bool
}

func (c *recordCheck) reset()  { c.informed, c.take, c.informs, c.checks = false, nil, false, false }
func (c *recordCheck) gained() { c.informed, c.informs = false, false }

// admit calls take when the rows of some held keys may enter the buffer.
func (c *recordCheck) admit(reads []KeyRead, take func()) {
	for i := range reads {
		if r := &reads[i]; len(r.Rows) > 0 && (!c.informed || c.mayOvertakeCopy(r.Key)) {
			c.take, c.topics = take, make([]string, len(reads))
			for i := range reads {
				c.topics[i] = reads[i].Topic
			}
			c.poller.fetchSoon()
			return
		}
	}
	take()
}

func (c *recordCheck) mayOvertakeCopy(k Key) bool {
	if _, splitter := c.db.Store.(Splitter); !splitter || k.Key == "" || c.membership.leaser != nil && !c.records.knows(k.Topic) {
		return false
	}
	t := c.router.topic(k.Topic)
	return t.branch == "" && (t.moving || t.route != nil && t.route.broker != splits) // a split checks the record itself
}

// beginFetch decides how a fetch learns the records. The first one with new lanes lists them all.
func (c *recordCheck) beginFetch() *recordRead {
	c.informs, c.checks, c.partial = true, c.take != nil, c.informed && c.records.many
	if c.partial {
		return c.records.beginLookUp(c.topics)
	}
	return &recordRead{}
}

// beginStream does that for a read of the stream, which may rely on the controls of the last fetch.
func (c *recordCheck) beginStream() *recordRead {
	if c.partial || c.records.many {
		return c.records.beginLookUp(nil)
	}
	return &recordRead{}
}

// fetched follows a fetch whose controls and rows have been taken in.
func (c *recordCheck) fetched() {
	c.informed = c.informs
	if take := c.take; take != nil && c.checks {
		c.take, c.topics, c.checks = nil, nil, false
		take()
	}
}
