package classes

import (
	"regexp"
	"strings"

	"zodbrepl/internal/fault"
)

// Name is the dotted name of a class or a module, or the beginning of one.
type Name struct {
	Text string `json:"class_name"`
	// IsWhole reports that Text ends where a part of a dotted name ends: a.b matches a.b.C, but not a.bc.D.
	IsWhole bool `json:"is_whole_name"`
}

// dotted is a name without the characters that surround one in a message.
const dotted = `[^\s\pC'"` + "`" + `‘’“”<>()\[\],:;/\x{fffd}]+`

// form is a way to write a name. In its pattern, M stands for a module or a dotted name, and C for a class.
type form struct {
	pattern string
	isWhole bool
}

// forms are tried in turn. The messages are those of Python, zope.interface, Zope, ZODB and zodbupdate.
var forms = []form{
	{`^M$`, false},
	{`import class 'C' from module 'M'`, true},
	{`module 'M' has no attribute 'C'`, true},
	{`get attribute 'C' on <module 'M'`, true},
	{`cannot import name 'C' from 'M'`, true},
	{`No module named '?M`, true},
	{`<(?:class|type|ExtensionClass) 'M'`, true},
	{`<(?:\w*InterfaceClass|SchemaClass|implementedBy|class|(?:persistent )?broken) M`, true},
	{`<M (?:object|instance)\b`, true},
	{`type object 'M' has no attribute`, true},
	{`(?i:missing) factory for M +C\b`, true},
	{`load state for M 0x`, true}, // the class of the failed object; a traceback after it has the missing one
	{`^\(\s*u?'M',\s*u?'C'\s*\)$`, true},
	{`^M(?:\s+|:)C$`, false},
}

// FailedOID returns the oid in ZODB's log line "Couldn't load state for", or "" if the text has none.
func FailedOID(text string) string {
	match := regexp.MustCompile(`load state for (?:\S+ )?(0x[0-9a-f]{1,16})\b`).FindStringSubmatch(text)
	if match == nil {
		return ""
	}
	return match[1]
}

// ParseName reads a name as a person types it, or as a traceback, a log or zodbverify shows it.
func ParseName(typed string) (Name, error) {
	text := strings.Trim(typed, " \t\r\n'\"`‘’“”,")
	for _, candidate := range []string{strings.TrimSpace(typed), text} {
		for _, f := range forms {
			name := f.read(candidate)
			if name.Text != "" && !strings.Contains(name.Text, "..") {
				return name, nil
			}
		}
	}

	if oid := FailedOID(typed); oid != "" {
		return Name{}, fault.New(fault.Usage, "this line of the log has only an oid, and no class").
			Remedy("to see the class and the attributes of that object: %s\n"+
				"if a class is missing, give the last line of the traceback", fault.Run("show", "--oid", oid))
	}
	return Name{}, fault.New(fault.Usage, "%.200q is not the name of a class", typed).
		Remedy("give a dotted name or its beginning, such as collective.example.IMarker or collective.example")
}

// read returns the zero Name if the text does not have this form.
func (f form) read(text string) Name {
	groups := strings.NewReplacer("M", "(?P<module>"+dotted+")", "'C'", "'(?P<class>"+dotted+")'",
		"C$", "(?P<class>"+dotted+")$", `C\b`, "(?P<class>"+dotted+")")
	pattern := regexp.MustCompile(groups.Replace(f.pattern))
	match := pattern.FindStringSubmatch(text)
	if match == nil {
		return Name{}
	}

	name := match[pattern.SubexpIndex("module")]
	if i := pattern.SubexpIndex("class"); i >= 0 {
		name += "." + match[i]
	}
	endsPart := strings.HasSuffix(strings.TrimRight(name, "*"), ".")
	return Name{Text: strings.Trim(name, ".*"), IsWhole: f.isWhole || endsPart}
}

// matches reports whether the name selects a class with this dotted name. A name without a dot also selects the
// classes that have it in any module: some messages have no more than that.
func (n Name) matches(class []byte) bool {
	size := len(n.Text)
	if len(class) < size {
		return false
	}
	if string(class[:size]) != n.Text {
		dot := len(class) - size - 1
		return dot >= 0 && class[dot] == '.' && string(class[dot+1:]) == n.Text && !strings.Contains(n.Text, ".")
	}
	return !n.IsWhole || len(class) == size || class[size] == '.'
}
