package graph

import (
	"slices"
	"strings"

	"zodbrepl/filestorage"
)

// A hashed folder, ERP5's HBTreeFolder2, has a level of BTrees for each part of an id before a hyphen:
//
//	_htree["2024"]["03"]["2024-03-1A"]
//
// A level looks like any other entry of a BTree. So whoever reads the holders of a container must know that it is
// hashed.
const (
	hashedHolder  = "_htree"
	hashSeparator = "-"
)

func (x Value) isHashed() bool {
	_, ok := x.Item(hashedHolder)
	return ok
}

// separateLevels moves the levels among the entries of a hashed folder to its holders.
func (v View) separateLevels(entries []Member, holders []filestorage.OID) ([]Member, []filestorage.OID) {
	var members []Member
	for _, m := range entries {
		if v.isLevel(m) {
			holders = append(holders, m.OID)
		} else {
			members = append(members, m)
		}
	}
	return members, holders
}

// isLevel takes an unreadable object for a member, whose reader reports it.
func (v View) isLevel(m Member) bool {
	if !m.IsStrong() || strings.Contains(m.Name, hashSeparator) {
		return false
	}
	r, err := v.Load(m.OID)
	class := r.Class.String()
	return err == nil && strings.HasPrefix(class, "BTrees.") && strings.HasSuffix(class, "BTree")
}

// hashedMember returns the member of a hashed folder with one of the spellings of a name, and that spelling. It
// returns none for any other container.
func (w *Walk) hashedMember(container Value, spellings []any) (member Value, key any, err error) {
	top, isHashed := container.Item(hashedHolder)
	if !isHashed {
		return Value{}, nil, nil
	}

	for _, key := range spellings {
		id, _ := key.(string)
		levels := strings.Split(id, hashSeparator)
		member, err := w.lookUp(top, slices.Concat(levels[:len(levels)-1], []string{id}))
		if err != nil {
			return Value{}, nil, err
		}
		r, refers := member.Reference()
		if refers && !w.isLevel(Member{Name: id, Reference: r}) {
			return member, key, nil
		}
	}
	return Value{}, nil, nil
}

// hashedMembers is children for a hashed folder.
func (w *Walk) hashedMembers(folder Value, each func(name string, child Value)) error {
	for m, err := range w.Members(w.ctx, folder.in.OID, true) {
		if err != nil {
			return err
		}
		if m.Name != "" && m.IsStrong() && !m.IsValue {
			each(m.Name, referenceTo(m.OID))
		}
	}
	return nil
}

// lookUp follows a key in each of some nested BTrees. It returns none if one is missing.
func (w *Walk) lookUp(x Value, keys []string) (Value, error) {
	for _, key := range keys {
		tree, err := w.Follow(x)
		if err != nil || tree.in == nil || !tree.IsBTree() {
			return Value{}, err
		}

		x = Value{}
		err = w.Entries(tree, key, func(k any, v Value) bool {
			if k == key {
				x = v
			}
			return x.in == nil
		})
		if err != nil || x.in == nil {
			return Value{}, err
		}
	}
	return x, nil
}
