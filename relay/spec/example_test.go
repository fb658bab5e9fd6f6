package spec_test

import (
	"encoding/json"
	"fmt"

	"github.com/postrider/postrider/relay/spec"
)

// A monitor can decode a relay's status with this package, and need not link the engine.
func ExampleStatus() {
	var status spec.Status
	if err := json.Unmarshal([]byte(`{"databases": [{"name": "shop", "lanes": 256}]}`), &status); err != nil {
		panic(err)
	}
	fmt.Println(status.Databases[0].Name, status.Databases[0].Lanes)
	// Output: shop 256
}
