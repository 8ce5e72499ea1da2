package audit

import (
	"sync"
)

// Others are the targets that other jobs of this host fill. They are only read, and only for what a copy has lost.
type Others struct {
	Open func() []Copy // is called at most once

	once   sync.Once
	copies []Copy
}

func (o *Others) all() []Copy {
	if o == nil {
		return nil
	}
	o.once.Do(func() { o.copies = o.Open() })
	return o.copies
}

// opened keeps them from being opened later.
func (o *Others) opened() []Copy {
	if o == nil {
		return nil
	}
	o.once.Do(func() {})
	return o.copies
}
