package config

// Unrepeatable returns the setting that keeps a database's events for a broker from being sent
// again out of the history, or "". An adopted table may be its own history.
func (c *Config) Unrepeatable(d Database, broker string) (setting string) {
	for _, r := range c.Targets() {
		switch {
		case r.Broker != broker || !r.Route.Serves(d.Name):
		case r.Resolve != "":
			return "resolve"
		case d.Columns != nil:
		case d.Retention == 0:
			return "retention"
		case d.History == "head":
			return "history"
		}
	}
	return ""
}
