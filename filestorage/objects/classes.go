package objects

// Classes yields the classes and functions that the record of the last successful Parse names: by an opcode, or as
// (module, name) where ZODB expects a class. It may yield one several times, and yields an empty Class for one that is
// named by a code of copyreg's extension registry.
func (p *Parser) Classes(yield func(Class) bool) {
	for _, v := range p.named {
		if !yield(p.class(v)) {
			return
		}
	}
}

func (m *machine) noteClass(v value) {
	m.require(len(m.named) < maxValues, errTooMany)
	m.named = append(m.named, v)
}

// statedClass returns the class of a record or a reference. If that is two strings, no opcode has noted it.
func (m *machine) statedClass(v value) Class {
	class := m.class(v)
	if v.kind == isTuple && class.Name != nil {
		m.noteClass(v)
	}
	return class
}
