package selfreport

// Policy says what a route or one of its branches does with a failing event.
type Policy struct {
	Topic  string `json:"topic"`
	Schema string `json:"schema,omitempty"`
	Branch string `json:"branch,omitempty"`
	// Text completes the sentence "A failing event is".
	Text string `json:"text"`
}

// ListedPolicies bounds [Announcement].Policies.
const ListedPolicies = 32
