package spec

type Branch struct {
	Name        string
	Type        string
	WhenHeaders map[string]string
	Retired     bool
	Route
}
