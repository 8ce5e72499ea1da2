package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/xrash/smetrics"

	"zodbrepl/internal/config"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/plain"
	"zodbrepl/internal/textfile"
)

const (
	variablePrefix = "ZODBREPL_"
	fileSuffix     = "_FILE"
	maxValueFile   = 64 << 10 // bytes
	hiddenValue    = "***"
	// ofDatabase are the settings that say where a database is.
	ofDatabase = "data blobs repository from"
)

// variable is a setting in the environment.
type variable struct {
	name   string
	values []string // nil: it is not set
	file   string   // that has the values, which are then secret; "": the variable itself has them
}

func (s setting) variableName() string {
	return variablePrefix + strings.ToUpper(strings.ReplaceAll(s.name, "-", "_"))
}

// variable reads the setting from the environment, and expands its values.
func (s setting) variable() (v variable, err error) {
	v.name = s.variableName()
	text := os.Getenv(v.name)
	switch v.file = os.Getenv(v.name + fileSuffix); {
	case v.file != "" && text != "":
		return v, fault.New(fault.Usage, "the environment variables %s and %s are both set", v.name,
			v.name+fileSuffix).Remedy("unset one of the two")
	case v.file != "" && s.name == "key": // the setting is a file already, whose content must never become a path
		v.name, v.values, v.file = v.name+fileSuffix, []string{v.file}, ""
	case v.file != "":
		if v.values, err = readValues(v.file, s.isList()); err != nil {
			return v, fault.New(fault.Usage, "environment variable %s: %v", v.name+fileSuffix, err).
				Remedy("give a readable file that contains the value, or give the value itself in %s", v.name)
		}
		v.name += fileSuffix
		plain.KeepSecret(v.values[0])
	case text == "":
		return v, nil
	case !s.isList():
		v.values = []string{text}
	case isBracketedList(text):
		v.values, err = config.ParseList(text)
	default:
		v.values = s.split(slices.DeleteFunc(strings.Fields(text), func(word string) bool {
			return word == "," && strings.TrimFunc(text, isSeparator) != ""
		}))
	}
	if s.name == "key" {
		err = checkKeyPath(v.values[0])
	}
	if err == nil {
		v.values, err = s.expand(v.values)
	}
	return v, v.invalid(err)
}

// isBracketedList reports whether a text begins with a bracket that is no part of an IPv6 address or of a path.
func isBracketedList(text string) bool {
	words := strings.Fields(text)
	if len(words) == 0 || words[0][0] != '[' {
		return false
	}
	inside, _, closed := strings.Cut(words[0][1:], "]")
	ip, _ := netip.ParseAddr(inside)
	return !(closed && ip.Is6()) && !isDirectory(words[0])
}

// invalid returns the error about the value of a variable, nil for nil. The cause may quote a secret.
func (v variable) invalid(cause error) error {
	switch {
	case cause == nil:
		return nil
	case v.file != "":
		return fault.New(fault.Usage, "environment variable %s: the value in %s is not valid", v.name, v.file).
			Remedy("correct the file; to see the value and the reason, give it in %s instead",
				strings.TrimSuffix(v.name, fileSuffix))
	}
	return fault.New(fault.Usage, "environment variable %s", v.name).Because(cause)
}

// readValues returns the content of a file without the white space around it, unless a path has that very name, or
// for a list its lines.
func readValues(path string, isList bool) (values []string, err error) {
	fi, err := os.Stat(path)
	if err != nil { // without the path, which may be the secret itself, in the wrong variable
		return nil, fmt.Errorf("cannot read the file: %w", errors.Unwrap(err))
	}
	if !fi.Mode().IsRegular() { // it is read for each database
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxValueFile+1))
	text := strings.TrimRight(string(textfile.Decode(b)), "\r\n")
	switch {
	case err != nil:
		return nil, err
	case strings.ContainsRune(text, 0):
		return nil, fmt.Errorf("%s is not a text file", path)
	case len(b) > maxValueFile:
		return nil, fmt.Errorf("%s has more than %d bytes", path, maxValueFile)
	case strings.TrimSpace(text) == "":
		return nil, fmt.Errorf("%s is empty", path)
	case !isList:
		if trimmed := strings.TrimSpace(text); trimmed != text && !isPresent(text) {
			text = trimmed
		}
		return []string{text}, nil
	}
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" {
			values = append(values, line)
		}
	}
	return values, nil
}

// inEnvironment returns the variable of a setting, and its expanded values: nil if it is not set, or is wrong.
// setFromEnvironment reports that, for the settings of the command and for ofDatabase.
func (s setting) inEnvironment() (name string, values []string) {
	v, _ := s.variable()
	return v.name, v.values
}

// setFromEnvironment sets the options that are not set yet and have a variable.
func (v *values) setFromEnvironment() error {
	for _, s := range settings {
		option := v.command.optionOf(s.name)
		if v.isSet(option) || option == "" && !hasWord(ofDatabase, s.name) {
			continue
		}
		found, err := s.variable()
		if err == nil && found.values != nil && option != "" {
			err = v.setDefault(s, found.values)
			if found.file != "" { // the command's own error would quote the value
				err = cmp.Or(err, s.usable(found.values))
			}
			err = found.invalid(err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readEnvironment returns the variables that are set, by the names of their settings.
func readEnvironment() (map[string]variable, error) {
	all := map[string]variable{}
	for _, s := range settings {
		v, err := s.variable()
		if err != nil {
			return nil, err
		}
		if v.values != nil {
			all[s.name] = v
		}
	}
	return all, nil
}

// environmentDatabase returns the paths of the database that the environment describes, if it does.
func environmentDatabase() (s config.Storage, ok bool) {
	s = config.Storage{Name: config.Only, Settings: map[string]config.Setting{}}
	for name := range strings.FieldsSeq(ofDatabase + " targets") {
		if _, values := (setting{name: name}).inEnvironment(); values != nil {
			s.Settings[name] = config.Setting{Values: values}
		}
	}
	return s, cmp.Or(first(s, "data"), first(s, "repository"), first(s, "from")) != ""
}

// otherVariables are those of hooks, of the scripts, and of Kubernetes for a service named zodbrepl, that resemble a
// setting.
const otherVariables = "CONFIG STORAGE HOOK NAME NOW PORT RUN TREE"

// misspeltVariables returns a warning for each variable that is nearly that of a setting.
func misspeltVariables() (warnings []string) {
	for name, meant := range misspellings {
		warnings = append(warnings, noSuchVariable(name, meant))
	}
	return warnings
}

func noSuchVariable(name, meant string) string {
	return fmt.Sprintf("the environment variable %s is no setting: did you mean %s?", name, meant)
}

// misspellings yields each such variable, and the one that it resembles.
func misspellings(yield func(name, meant string) bool) {
	for _, entry := range slices.Sorted(slices.Values(os.Environ())) {
		name, value, _ := strings.Cut(entry, "=")
		word, isOurs := strings.CutPrefix(strings.ToUpper(name), variablePrefix)
		isOurs = isOurs || namesKey(name)
		if !isOurs || value == "" || hasWord(otherVariables, word) || strings.HasPrefix(value, "tcp://") {
			continue
		}
		like, least := "", 3
		if namesKey(name) {
			like = setting{name: "key"}.variableName()
		}
		for _, s := range settings {
			for _, known := range []string{s.variableName(), s.variableName() + fileSuffix} {
				distance := smetrics.WagnerFischer(variablePrefix+word, known, 1, 1, 1)
				if isOtherName(word, s) {
					distance = min(distance, 2)
				}
				if distance < least {
					like, least = known, distance
				}
			}
		}
		if like != "" && like != name && !yield(name, like) {
			return
		}
	}
}

// namesKey reports whether a variable is meant for this program, and has KEY in its name. Those of hooks and scripts
// have not.
func namesKey(variable string) bool {
	letters := strings.NewReplacer("_", "", "-", "").Replace(strings.ToUpper(variable))
	return strings.HasPrefix(letters, "ZODBREPL") && strings.Contains(letters, "KEY")
}

// isOtherName reports whether a word is the beginning of a setting, its option, or the setting with a usual suffix.
func isOtherName(word string, s setting) bool {
	word = strings.ToLower(strings.ReplaceAll(word, "_", "-"))
	suffix, isLonger := strings.CutPrefix(word, s.name+"-")
	if word == "blob-dir" { // as in zeo.conf
		return s.name == "blobs"
	}
	isOption := func(c *command) bool { return c.optionOf(s.name) == word }
	return len(word) > 3 && strings.HasPrefix(s.name, word) || isLonger && hasWord("url dir path fs", suffix) ||
		word != "" && slices.ContainsFunc(allCommands, isOption)
}
