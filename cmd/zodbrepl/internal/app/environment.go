package app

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

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/textfile"
)

const (
	VariablePrefix = "ZODBREPL_"
	FileSuffix     = "_FILE"
	maxValueFile   = 64 << 10 // bytes
	HiddenValue    = "***"
	// ofDatabase are the settings that say where a database is.
	ofDatabase = "data blobs repository from"
)

// Variable is a setting in the environment.
type Variable struct {
	Name   string
	Values []string // nil: it is not set
	File   string   // that has the values, which are then secret; "": the variable itself has them
}

func (s Setting) variableName() string {
	return VariablePrefix + strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_"))
}

// variable reads the setting from the environment, and expands its values.
func (s Setting) variable() (v Variable, err error) {
	v.Name = s.variableName()
	text := os.Getenv(v.Name)
	switch v.File = os.Getenv(v.Name + FileSuffix); {
	case v.File != "" && text != "":
		return v, fault.New(fault.Usage, "the environment variables %s and %s are both set", v.Name,
			v.Name+FileSuffix).Remedy("unset one of the two")
	case v.File != "" && s.Name == "key": // the setting is a file already, whose content must never become a path
		v.Name, v.Values, v.File = v.Name+FileSuffix, []string{v.File}, ""
	case v.File != "":
		if v.Values, err = readValues(v.File, s.IsList()); err != nil {
			return v, fault.New(fault.Usage, "environment variable %s: %v", v.Name+FileSuffix, err).
				Remedy("give a readable file that contains the value, or give the value itself in %s", v.Name)
		}
		v.Name += FileSuffix
	case text == "":
		return v, nil
	case !s.IsList():
		v.Values = []string{text}
	case isBracketedList(text):
		v.Values, err = config.ParseList(text)
	default:
		v.Values = s.split(slices.DeleteFunc(strings.Fields(text), func(word string) bool {
			return word == "," && strings.TrimFunc(text, isSeparator) != ""
		}))
	}
	if s.Name == "key" {
		err = checkKeyPath(v.Values[0])
	}
	if err == nil {
		v.Values, err = s.expand(v.Values)
	}
	return v, v.Invalid(err)
}

// isBracketedList reports whether a text begins with a bracket that is no part of an IPv6 address.
func isBracketedList(text string) bool {
	words := strings.Fields(text)
	if len(words) == 0 || words[0][0] != '[' {
		return false
	}
	inside, _, closed := strings.Cut(words[0][1:], "]")
	ip, _ := netip.ParseAddr(inside)
	return !(closed && ip.Is6())
}

// Invalid returns the error about the value of a variable, nil for nil. The cause may quote a secret.
func (v Variable) Invalid(cause error) error {
	switch {
	case cause == nil:
		return nil
	case v.File != "":
		return fault.New(fault.Usage, "environment variable %s: the value in %s is not valid", v.Name, v.File).
			Remedy("correct the file; to see the value and the reason, give it in %s instead",
				strings.TrimSuffix(v.Name, FileSuffix))
	}
	return fault.New(fault.Usage, "environment variable %s", v.Name).Because(cause)
}

// readValues returns the content of a file without the white space around it, or for a list its lines.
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
	text := strings.TrimSpace(string(textfile.Decode(b)))
	switch {
	case err != nil:
		return nil, err
	case strings.ContainsRune(text, 0):
		return nil, fmt.Errorf("%s is not a text file", path)
	case len(b) > maxValueFile:
		return nil, fmt.Errorf("%s has more than %d bytes", path, maxValueFile)
	case text == "":
		return nil, fmt.Errorf("%s is empty", path)
	case !isList:
		return []string{text}, nil
	}
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" {
			values = append(values, line)
		}
	}
	return values, nil
}

// InEnvironment returns the variable of a setting, and its expanded values: nil if it is not set, or is wrong.
// setFromEnvironment reports that, for the settings of the command and for ofDatabase.
func (s Setting) InEnvironment() (name string, values []string) {
	v, _ := s.variable()
	return v.Name, v.Values
}

// setFromEnvironment sets the options that are not set yet and have a variable.
func (v *Values) setFromEnvironment() error {
	for _, s := range Settings {
		option := v.command.OptionOf(s.Name)
		if v.isSet(option) || option == "" && !HasWord(ofDatabase, s.Name) {
			continue
		}
		found, err := s.variable()
		if err == nil && found.Values != nil && option != "" {
			err = v.setDefault(s, found.Values)
			if found.File != "" { // the command's own error would quote the value
				err = cmp.Or(err, s.Usable(found.Values))
			}
			err = found.Invalid(err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ReadEnvironment returns the variables that are set, by the names of their settings.
func ReadEnvironment() (map[string]Variable, error) {
	all := map[string]Variable{}
	for _, s := range Settings {
		v, err := s.variable()
		if err != nil {
			return nil, err
		}
		if v.Values != nil {
			all[s.Name] = v
		}
	}
	return all, nil
}

// EnvironmentDatabase returns the paths of the database that the environment describes, if it does.
func EnvironmentDatabase() (s config.Storage, ok bool) {
	s = config.Storage{Name: config.Only, Settings: map[string]config.Setting{}}
	for name := range strings.FieldsSeq(ofDatabase + " targets") {
		if _, values := (Setting{Name: name}).InEnvironment(); values != nil {
			s.Settings[name] = config.Setting{Values: values}
		}
	}
	return s, cmp.Or(First(s, "data"), First(s, "repository"), First(s, "from")) != ""
}

// otherVariables are those of hooks, of the scripts, and of Kubernetes for a service named zodbrepl, that resemble a
// setting.
const otherVariables = "CONFIG STORAGE HOOK NAME NOW PORT RUN TREE"

// MisspeltVariables returns a warning for each variable that is nearly that of a setting.
func MisspeltVariables() (warnings []string) {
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
		word, isOurs := strings.CutPrefix(strings.ToUpper(name), VariablePrefix)
		isOurs = isOurs || namesKey(name)
		if !isOurs || value == "" || HasWord(otherVariables, word) || strings.HasPrefix(value, "tcp://") {
			continue
		}
		like, least := "", 3
		if namesKey(name) {
			like = Setting{Name: "key"}.variableName()
		}
		for _, s := range Settings {
			for _, known := range []string{s.variableName(), s.variableName() + FileSuffix} {
				distance := smetrics.WagnerFischer(VariablePrefix+word, known, 1, 1, 1)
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
func isOtherName(word string, s Setting) bool {
	word = strings.ToLower(strings.ReplaceAll(word, "_", "-"))
	suffix, isLonger := strings.CutPrefix(word, s.Name+"-")
	if word == "blob-dir" { // as in zeo.conf
		return s.Name == "blobs"
	}
	isOption := func(c *Command) bool { return c.OptionOf(s.Name) == word }
	return len(word) > 3 && strings.HasPrefix(s.Name, word) || isLonger && HasWord("url dir path fs", suffix) ||
		word != "" && slices.ContainsFunc(AllCommands, isOption)
}
