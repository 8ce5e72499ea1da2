package site

import (
	"path/filepath"
	"strings"

	"zodbrepl/transport"
)

// NoKey, in place of a key file, means that a target is not encrypted.
const NoKey = "none"

// IsKey reports whether the value of the option or setting key names a file.
func IsKey(value string) bool { return value != "" && value != NoKey }

// Address is the path or URL of a repository or a target. The zero value is none. One that is not valid has only its
// text, which is also its Name: opening it reports the error.
type Address struct {
	Name            string // the same for every spelling, whatever the key and the options
	Dir             string // the absolute path of a directory on this host, encrypted or not; "" for any other
	Key             string // the absolute path of the key file; "": it is not encrypted
	IsURL, IsBucket bool

	text, bare string // with and without the option key, which may be none
}

// Parse returns the address of a path or URL.
func Parse(where string) Address {
	if where == "" {
		return Address{}
	}
	bare := transport.WithoutKey(where)
	return Address{Name: transport.TargetName(where), Dir: transport.LocalDir(bare), Key: transport.KeyOf(where),
		IsURL: strings.Contains(where, "://"), IsBucket: strings.HasPrefix(strings.ToLower(where), "s3://"),
		text: where, bare: bare}
}

// ParseAll is Parse for a list. An empty list is not nil, as it overrides another one.
func ParseAll(list []string) []Address { return convert(list, Parse) }

// Texts is the reverse of ParseAll.
func Texts(list []Address) []string { return convert(list, Address.String) }

func convert[A, B any](list []A, to func(A) B) (converted []B) {
	if list != nil {
		converted = make([]B, len(list))
	}
	for i, a := range list {
		converted[i] = to(a)
	}
	return converted
}

// String returns the path or URL with its options and its key, as transport opens it.
func (a Address) String() string { return a.text }

// Is reports whether both name one repository.
func (a Address) Is(b Address) bool { return a.Name != "" && a.Name == b.Name }

// LeadsTo is Is, also through a symbolic link.
func (a Address) LeadsTo(b Address) bool { return a.Is(b) || IsSamePath(a.Dir, b.Dir) }

// Local returns the directory if its files can be used directly, and "" for an encrypted or remote one.
func (a Address) Local() string {
	if a.Key != "" {
		return ""
	}
	return a.Dir
}

// AsPath returns a Local directory as a path, without the options that its URL may have.
func (a Address) AsPath() Address {
	if a.IsURL && a.Local() != "" {
		return Parse(a.Dir)
	}
	return a
}

// DecidesKey reports whether the URL has the option key, be it a file or none.
func (a Address) DecidesKey() bool { return a.text != a.bare }

// WithKey returns the address with a key file, unless it decides its key itself.
func (a Address) WithKey(key string) Address {
	if !IsKey(key) || a.DecidesKey() {
		return a
	}
	return Parse(transport.WithKey(a.text, key))
}

// WithOwnKey is WithKey, but also puts NoKey into the URL, so that no setting applies to it.
func (a Address) WithOwnKey(key string) Address {
	if key == "" || a.DecidesKey() {
		return a
	}
	return Parse(a.WithKeyFirst(key))
}

// WithKeyFirst returns a URL for a person to copy. Its first option is a key file or NoKey, so that a shell that cuts
// it at an & does not cut off the key.
func (a Address) WithKeyFirst(key string) string {
	base, options, _ := strings.Cut(transport.WithKey(a.bare, key), "?")
	all := strings.Split(options, "&")
	first, others := all[len(all)-1], all[:len(all)-1]
	if key == NoKey {
		first = "key=" + NoKey
	}
	return base + "?" + strings.Join(append([]string{first}, others...), "&")
}

// WithPatches returns the address of a URL or an absolute path with patches=yes, unless it has that option.
func (a Address) WithPatches() Address { return Parse(transport.WithPatches(a.text)) }

// WithoutPatches returns the address without that option.
func (a Address) WithoutPatches() Address { return Parse(transport.WithoutPatches(a.text)) }

// WithoutKey returns the address without the option key.
func (a Address) WithoutKey() Address { return Parse(a.bare) }

// Among returns the first address of a list that names the same repository, or else a itself.
func (a Address) Among(list ...Address) Address {
	for _, b := range list {
		if a.Is(b) {
			return b
		}
	}
	return a
}

// Absolute returns a path that is valid in any directory, and a URL or "" as it is.
func Absolute(where string) string {
	if path, err := filepath.Abs(where); err == nil && where != "" && !strings.Contains(where, "://") {
		return path
	}
	return where
}
