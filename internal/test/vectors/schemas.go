package vectors

// SchemaCase is a case of schemas.json.
type SchemaCase struct {
	Name        string   `json:"name"`
	Schema      string   `json:"schema"`
	RelaySchema string   `json:"relay_schema"`
	URLSchema   string   `json:"url_schema"`
	SearchPath  string   `json:"search_path"`
	OtherRelay  string   `json:"other_relay"`
	Outboxes    []string `json:"outboxes"`
	Used        bool     `json:"used"`

	Writes    string `json:"writes"`
	Reads     string `json:"reads"`
	Migration string `json:"migration"`
	Library   string `json:"library"`
	Command   string `json:"command"`
}
