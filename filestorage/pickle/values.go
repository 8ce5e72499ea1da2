package pickle

import "slices"

// The plain values are nil, bool, int64, float64, string, []byte and these.
type (
	Tuple []any
	List  []any
	// Dict keeps the order of the pickle. Decode returns only keys of type string and int64.
	Dict []Item
	// Item is a pair, written {key, value}.
	Item = struct{ Key, Value any }
)

// Get returns the value of a key, nil if there is none.
func (m Dict) Get(key any) any {
	for _, i := range m {
		if i.Key == key {
			return i.Value
		}
	}
	return nil
}

// With returns a copy of the dict with other values, as Python's update sets them.
func (m Dict) With(items ...Item) Dict {
	m = slices.Clone(m)
	for _, i := range items {
		at := slices.IndexFunc(m, func(old Item) bool { return old.Key == i.Key })
		if at < 0 {
			at, m = len(m), append(m, i)
		}
		m[at].Value = i.Value
	}
	return m
}

// A Class stands for a Python class whose instances Decode accepts.
type Class interface {
	// Global returns the argument of OpGlobal for the class: its module, a line feed and its name.
	Global() string
	// New returns an instance without state.
	New() Instance
}

// An Instance is the value of an object of a Class.
type Instance interface {
	// WithState returns the instance with a pickled state. ok is false if the class has no such state.
	WithState(state any) (_ Instance, ok bool)
}
