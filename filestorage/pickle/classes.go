package pickle

// A record of ZODB names a class in one of these ways:
//
//	OpGlobal, OpInst     the argument has the module and the name
//	OpStackGlobal        they are two strings on the stack, each of which may come from the memo
//	(module, name)       a tuple of two strings in place of the class, in the first pickle or in a persistent id
//
// A later use of the class may fetch it from the memo, which the two pickles share.

// Record is the outline of the two pickles of a record, with the classes that they name.
type Record struct {
	Class     Global // "": it is not known
	Arguments any    // of the class
	State     any
	// Referred has for each Persistent the class that the reference states, or "".
	Referred []Global
	// Named has each class and function of the record, also one that the outline has dropped.
	Named map[Global]bool
}

// OutlineRecord is Workspace.Outline for the data of a record.
func OutlineRecord(b []byte, limit int, dropped ...Long) (Record, error) {
	r := Record{Named: map[Global]bool{}}
	o := outliner{decoder: decoder{Reader: *NewReader(b)}, record: &r}
	both, err := o.run(2, limit, dropped)
	if err != nil {
		return Record{}, err
	}

	r.Class = r.class(both[0])
	if pair, _ := both[0].(Tuple); r.Class == "" && len(pair) == 2 {
		r.Class = r.class(pair[0])
		r.Arguments = pair[1]
	}
	r.State = both[1]
	return r, nil
}

// class returns the class for which a value stands where ZODB expects one, "" if there is none.
func (r *Record) class(v any) Global {
	pair, _ := v.(Tuple)
	if len(pair) != 2 {
		class, _ := v.(Global)
		return class
	}

	module, hasModule := pair[0].(string)
	name, hasName := pair[1].(string)
	if !hasModule || !hasName {
		return ""
	}
	return r.note(Global(module + "." + name))
}

// note adds a class to Named, and returns it. r may be nil.
func (r *Record) note(class Global) Global {
	if r != nil {
		r.Named[class] = true
	}
	return class
}

// noteID adds the class of a persistent id, which is (oid, class) or ['m', (database, oid, class)] if it has one.
// r may be nil.
func (r *Record) noteID(id any) {
	if r == nil {
		return
	}

	var class Global
	switch id := id.(type) {
	case Tuple:
		if len(id) == 2 {
			class = r.class(id[1])
		}
	case *Object:
		if len(id.Elements) == 2 && id.Elements[0] == "m" {
			if args, _ := id.Elements[1].(Tuple); len(args) == 3 {
				class = r.class(args[2])
			}
		}
	}
	r.Referred = append(r.Referred, class)
}
