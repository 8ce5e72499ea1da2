package graph

import (
	"errors"
	"fmt"

	"zodbrepl/filestorage/objects"
	"zodbrepl/filestorage/pickle"
)

// Contents is the outline of a record, with the classes that it names.
type Contents struct {
	pickle.Record
	// Whole is the state, for the questions of a Value.
	Whole Value
}

// Contents outlines a record that could be read. It may run in several goroutines.
func (r Record) Contents() (Contents, error) {
	outline, err := pickle.OutlineRecord(r.pickles, maxValues, r.dropped...)
	if errors.Is(err, pickle.ErrTooMany) {
		err = fmt.Errorf("%w: it has more than %d keys and values", objects.ErrNotExamined, maxValues)
	}
	if err != nil {
		return Contents{}, unreadable(r, err)
	}

	n := &node{Record: r.Record, exists: true, class: string(outline.Class), size: r.Size, state: outline.State,
		references: r.References}
	return Contents{outline, n.whole()}, nil
}

// Place is a class or a reference in the state of a record.
type Place struct {
	// Attribute is the way from the state to the value as Python would write it, such as .fields['a'][0]. The buckets
	// of a BTree and the data of a persistent mapping or list are no steps of it. It is valid until the next Place.
	Attribute []byte
	// Class is the class itself, that of an instance, or the one that the reference states. It may be "" for that.
	Class pickle.Global
	// IsMarker reports that the class is an interface that an object provides directly.
	IsMarker    bool
	IsReference bool
	Reference   Reference
}

// Bounds of the work on values that several attributes share.
const (
	maxRevisits = 1 << 20 // past it, such a value counts only for the first attribute
	maxVisits   = 1 << 23
)

// placeWalk visits the values of one record.
type placeWalk struct {
	Contents
	visit     func(Place)
	attribute []byte
	seen      map[any]bool // the containers that the current attribute has led to
	depth     int
	visits    int
}

// Places calls visit with each class and each reference in the state and in the arguments of the class. It leaves out
// what is nested too deeply, and the elements that the outline has dropped.
func (c Contents) Places(visit func(Place)) {
	w := placeWalk{Contents: c, visit: visit, seen: map[any]bool{}}
	w.step(".__getnewargs__()", c.Arguments)

	items, children := c.Whole.branch()
	switch {
	case c.Whole.in.isSet():
		w.flat(c.State)
	case items != nil:
		w.entries(items)
		w.links()
	case children != nil:
		w.children(children)
		w.links()
	default:
		w.state(c.State)
	}
}

// links visits the reference to the next bucket of a bucket, or to the first one of a tree.
func (w *placeWalk) links() {
	if state := w.State.(pickle.Tuple); len(state) == 2 {
		w.value(state[1])
	}
}

// children visits the buckets and trees below a tree, and the keys between them.
func (w *placeWalk) children(children pickle.Tuple) {
	for i, v := range children {
		if i%2 == 0 {
			w.value(v)
		} else {
			w.entry(v, nil)
		}
	}
}

// flat visits the values in the tuples of a set of BTrees, whose positions mean nothing to a person.
func (w *placeWalk) flat(v any) {
	const levels = 4 // of a tree with one small bucket
	tuple, isTuple := v.(pickle.Tuple)
	if !isTuple || w.depth == levels {
		w.value(v)
		return
	}
	if len(tuple) == 0 || !w.enter(&tuple[0]) {
		return
	}

	for _, element := range tuple {
		w.flat(element)
	}
	w.depth--
}

// state visits the state of an instance: usually a dict of attributes, or a pair of that and a dict of slots.
func (w *placeWalk) state(v any) {
	pair, _ := v.(pickle.Tuple)
	switch {
	case isDict(v):
		w.attributes(v.(*pickle.Object).Items)
	case len(pair) == 2 && isDict(pair[1]):
		w.state(pair[1])
		if isDict(pair[0]) {
			w.state(pair[0])
		} else {
			w.value(pair[0])
		}
	default:
		w.value(v)
	}
}

func isDict(v any) bool {
	o, ok := v.(*pickle.Object)
	return ok && o.Class == "dict"
}

func (w *placeWalk) attributes(items []any) {
	isCollection := w.depth == 0 && isGeneric(string(w.Class))
	for i := 0; i+1 < len(items); i += 2 {
		name, isName := items[i].(string)
		switch {
		case !isName:
			w.entry(items[i], items[i+1])
		case isCollection && (name == "data" || name == "_container"):
			w.step("", items[i+1])
		case mayHavePlaces(items[i+1]):
			w.step("."+shortText(name), items[i+1])
		}
	}
}

func (w *placeWalk) entries(items []any) {
	for i := 0; i+1 < len(items); i += 2 {
		w.entry(items[i], items[i+1])
	}
}

func (w *placeWalk) entry(key, v any) {
	if !mayHavePlaces(key) && !mayHavePlaces(v) {
		return
	}

	text := "[" + w.keyText(key, 0) + "]"
	parts, isTuple := key.(pickle.Tuple)
	if isTuple && len(parts) <= maxKeyElements { // the text shows them, and an index would suggest one of the value
		w.step(text, parts...)
	} else {
		w.step(text, key)
	}
	w.step(text, v)
}

func (w *placeWalk) elements(elements []any) {
	for i, v := range elements {
		if mayHavePlaces(v) {
			w.step(fmt.Sprintf("[%d]", i), v)
		}
	}
}

func mayHavePlaces(v any) bool {
	switch v.(type) {
	case pickle.Global, pickle.Persistent, pickle.Tuple, *pickle.Object:
		return true
	}
	return false
}

// step visits values that are one step further from the state.
func (w *placeWalk) step(text string, values ...any) {
	before := len(w.attribute)
	if before == 0 && w.depth <= 1 && len(w.seen) > 0 && w.visits < maxRevisits {
		w.seen = map[any]bool{}
	}

	w.attribute = append(w.attribute, text...)
	for _, v := range values {
		w.value(v)
	}
	w.attribute = w.attribute[:before]
}

// enter reports whether a container is to be visited. If so, the caller decrements depth afterwards.
func (w *placeWalk) enter(container any) bool {
	if w.depth == maxNesting || w.visits > maxVisits || w.seen[container] {
		return false
	}
	w.seen[container] = true
	w.depth++
	return true
}

func (w *placeWalk) value(v any) {
	w.visits++
	switch v := v.(type) {
	case pickle.Global:
		w.visit(Place{Attribute: w.attribute, Class: v})
	case pickle.Persistent:
		to, _ := w.Whole.Part(v).Reference()
		w.visit(Place{Attribute: w.attribute, Class: w.Referred[v], IsReference: true, Reference: to})
	case pickle.Tuple:
		if len(v) > 0 && w.enter(&v[0]) {
			w.visits += len(v)
			w.elements(v)
			w.depth--
		}
	case *pickle.Object:
		if w.enter(v) {
			w.object(v)
			w.depth--
		}
	}
}

func (w *placeWalk) object(o *pickle.Object) {
	if w.Named[o.Class] {
		w.value(o.Class)
	}
	for i, argument := range o.Args {
		// The first argument of a declaration is the class of the object.
		if class, isClass := argument.(pickle.Global); isClass && i > 0 && isDeclaration(o.Class) {
			w.visit(Place{Attribute: w.attribute, Class: class, IsMarker: true})
		} else {
			w.value(argument)
		}
	}

	w.visits += len(o.Items) + len(o.Elements)
	w.entries(o.Items)
	w.elements(o.Elements)
	if state, _ := o.State.(*pickle.Object); state != nil {
		w.visits += len(state.Items)
	}
	w.state(o.State)
}

// isDeclaration reports whether a class is that of the attribute __provides__, in which alsoProvides keeps interfaces.
func isDeclaration(class pickle.Global) bool {
	switch class {
	case "zope.interface.declarations.Provides", "zope.interface.declarations.ProvidesClass",
		"zope.interface.Provides":
		return true
	}
	return false
}
