package pickle

// A Finder finds the persistent ids in the values of one outline. It looks into a shared value only once.
type Finder struct{ seen map[any]bool }

// IDs returns the persistent ids within a value.
func (f *Finder) IDs(value any) (ids []Persistent) {
	f.Walk(value, func(v any) bool {
		if id, ok := v.(Persistent); ok {
			ids = append(ids, id)
		}
		return true
	})
	return ids
}

// Walk calls visit with each persistent id and each Object within a value, breadth first.
func (f *Finder) Walk(value any, visit func(any) (looksInside bool)) {
	isNew := func(key any) bool {
		if f.seen == nil {
			f.seen = map[any]bool{}
		}
		was := f.seen[key]
		f.seen[key] = true
		return !was
	}
	for todo := []any{value}; len(todo) > 0; todo = todo[1:] {
		switch v := todo[0].(type) {
		case Persistent:
			visit(v)
		case Tuple:
			if len(v) > 0 && isNew(&v[0]) {
				todo = append(todo, v...)
			}
		case *Object:
			if isNew(v) && visit(v) {
				todo = append(todo, v.Args, Tuple(v.Items), Tuple(v.Elements), v.State)
			}
		}
	}
}
