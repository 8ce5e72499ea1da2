// Command isjson validates the JSON values on its standard input against a schema:
//
//	isjson docs/schema/status.json <status.json
//
// The tests of cmd/zodbrepl run it instead of importing the validator. Their binary is also the zodbrepl that they
// start hundreds of times, and the validator's initialization takes longer than most of these commands.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: isjson SCHEMA <VALUES")
		os.Exit(2)
	}
	if err := validate(os.Args[1], os.Stdin); err != nil {
		fmt.Fprintln(os.Stderr, "isjson:", err)
		os.Exit(1)
	}
}

// validate returns an error unless values has one or more JSON values, each valid by the schema at path.
func validate(path string, values io.Reader) error {
	c := jsonschema.NewCompiler()
	c.AssertFormat()
	schema, err := c.Compile(path)
	if err != nil {
		return err
	}
	d := json.NewDecoder(values)
	d.UseNumber()
	for n := 0; ; n++ {
		var v any
		switch err := d.Decode(&v); {
		case err == io.EOF && n > 0:
			return nil
		case err != nil:
			return fmt.Errorf("value %d: %w", n, err)
		}
		if err := schema.Validate(v); err != nil {
			return fmt.Errorf("value %d: %w", n, err)
		}
	}
}
