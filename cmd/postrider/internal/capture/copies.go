package capture

// branchCopies counts the copies that branches have of captured events. All copies of an event
// have its id, and together they answer for only one row of its table.
type branchCopies map[capturedID]map[string]knownEvent // by branch

type capturedID struct {
	table TableName
	id    string
}

func (c branchCopies) add(table TableName, id, branch string, dead bool) {
	event := capturedID{table, id}
	if c[event] == nil {
		c[event] = map[string]knownEvent{}
	}
	c[event][branch] = knownEvent{count: c[event][branch].count + 1, dead: dead}
}

// addTo counts an id as often as any one branch has it. It is dead only if every branch has given it up.
func (c branchCopies) addTo(known map[TableName]map[string]knownEvent) {
	for event, branches := range c {
		most, dead := 0, true
		for _, e := range branches {
			most, dead = max(most, e.count), dead && e.dead
		}
		plain := known[event.table][event.id]
		known[event.table][event.id] = knownEvent{count: plain.count + most, dead: dead || plain.dead}
	}
}
