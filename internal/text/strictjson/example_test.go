package strictjson_test

import (
	"fmt"

	"zodbrepl/internal/text/strictjson"
)

func ExampleDecode() {
	var state struct {
		Epoch int `json:"epoch"`
	}
	fmt.Println(strictjson.Decode([]byte(`{"epoch": 2}`), &state), state.Epoch)
	fmt.Println(strictjson.Decode([]byte(`{"epoch": 2, "Epoch": 3}`), &state))
	// Output:
	// <nil> 2
	// the key "Epoch" occurs twice
}
