package app

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"os"
	"slices"
)

// Digests returns a hash of each setting that the configuration file has, or could have, for the database and a
// command. It is nil without a file. A value may be secret, so only its hash is fit for a record.
func (c *Common) Digests(command *Command) (map[string]string, error) {
	if c.File == nil {
		return nil, nil
	}
	storage, err := c.File.storage(c.Storage)
	if err != nil {
		return nil, err
	}

	digests := map[string]string{}
	for _, s := range Settings {
		if command.OptionOf(s.Name) == "" {
			continue
		}
		digests[s.Name] = ""
		if value, isSet := storage.Settings[s.Name]; isSet {
			digests[s.Name] = fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%q", value.Values)))
		}
	}
	return digests, nil
}

// Overrides reports whether the command line or the environment has a setting, so that the file's value is not used.
func (r *Request) Overrides(setting string) bool {
	option, variable := r.Command.OptionOf(setting), Setting{Name: setting}.variableName()
	isTyped := slices.ContainsFunc(r.Given, func(o GivenOption) bool { return o.Name == option })
	return isTyped || os.Getenv(variable) != "" || os.Getenv(variable+FileSuffix) != ""
}

// ValueOf returns a setting that the command itself does not have, from the environment or else from the file.
func (c *Common) ValueOf(setting string) string {
	if _, values := (Setting{Name: setting}).InEnvironment(); values != nil || c.File == nil {
		return cmp.Or(values...)
	}
	storage, _ := c.File.storage(c.Storage) // it was read a moment ago
	return First(storage, setting)
}
