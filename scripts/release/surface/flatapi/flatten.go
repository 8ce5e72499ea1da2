package main

import (
	"go/token"
	"go/types"
	"iter"
	"strings"
)

// exported precedes each name of the API in the flat package, because an exported name begins with a capital.
// scripts/lint/api.sh removes it from the report.
const exported = "API:"

// flattener copies declarations of the module into one package. Types of other modules stay where they are.
type flattener struct {
	flat   *types.Package
	copies map[types.Type]types.Type // of named types and type parameters, which may refer to themselves
}

// flatten returns a package with the exported declarations of the public packages, and the types that they use.
func flatten(public []*types.Package) *types.Package {
	f := flattener{types.NewPackage("api", "api"), map[types.Type]types.Type{}}
	for _, p := range public {
		for _, name := range p.Scope().Names() {
			if o := p.Scope().Lookup(name); o.Exported() {
				f.declare(o)
			}
		}
	}
	return f.flat
}

func flatName(o types.Object) string {
	name := strings.TrimPrefix(o.Pkg().Path(), module) + "." + o.Name()
	if o.Exported() && isPublic(o.Pkg().Path()) {
		return exported + name
	}
	return name
}

func (f flattener) declare(o types.Object) {
	name, t, scope := flatName(o), f.copy(o.Type()), f.flat.Scope()
	switch o := o.(type) {
	case *types.Const:
		scope.Insert(types.NewConst(token.NoPos, f.flat, name, t, o.Val()))
	case *types.Var:
		scope.Insert(types.NewVar(token.NoPos, f.flat, name, t))
	case *types.Func:
		scope.Insert(types.NewFunc(token.NoPos, f.flat, name, t.(*types.Signature)))
	case *types.TypeName:
		if o.IsAlias() { // copy has declared a defined type
			scope.Insert(types.NewAlias(types.NewTypeName(token.NoPos, f.flat, name, nil), t).Obj())
		}
	}
}

func (f flattener) copy(t types.Type) types.Type {
	t = types.Unalias(t)
	if known := f.copies[t]; known != nil {
		return known
	}
	switch t := t.(type) {
	case *types.Named:
		return f.named(t)
	case *types.Pointer:
		return types.NewPointer(f.copy(t.Elem()))
	case *types.Slice:
		return types.NewSlice(f.copy(t.Elem()))
	case *types.Array:
		return types.NewArray(f.copy(t.Elem()), t.Len())
	case *types.Chan:
		return types.NewChan(t.Dir(), f.copy(t.Elem()))
	case *types.Map:
		return types.NewMap(f.copy(t.Key()), f.copy(t.Elem()))
	case *types.Signature:
		return f.signature(t, false)
	case *types.Struct:
		var tags []string
		for i := range t.NumFields() {
			tags = append(tags, t.Tag(i))
		}
		return types.NewStruct(each(t.Fields(), func(v *types.Var) *types.Var {
			return types.NewField(token.NoPos, f.flat, v.Name(), f.copy(v.Type()), v.Embedded())
		}), tags)
	case *types.Interface:
		return types.NewInterfaceType(each(t.ExplicitMethods(), func(m *types.Func) *types.Func {
			return types.NewFunc(token.NoPos, f.flat, m.Name(), f.signature(m.Signature(), false))
		}), each(t.EmbeddedTypes(), f.copy))
	case *types.Union:
		return types.NewUnion(each(t.Terms(), func(term *types.Term) *types.Term {
			return types.NewTerm(term.Tilde(), f.copy(term.Type()))
		}))
	}
	return t
}

func (f flattener) named(t *types.Named) types.Type {
	if t.Origin() != t {
		// Instantiate returns an error only when it is asked to validate.
		instance, _ := types.Instantiate(nil, f.copy(t.Origin()), each(t.TypeArgs().Types(), f.copy), false)
		return instance
	}
	if p := t.Obj().Pkg(); p == nil || !strings.HasPrefix(p.Path(), module) {
		return t
	}
	n := types.NewNamed(types.NewTypeName(token.NoPos, f.flat, flatName(t.Obj()), nil), nil, nil)
	f.copies[t] = n
	f.flat.Scope().Insert(n.Obj())
	n.SetTypeParams(f.typeParams(t.TypeParams()))
	n.SetUnderlying(f.copy(t.Underlying()))
	for m := range t.Methods() {
		n.AddMethod(types.NewFunc(token.NoPos, f.flat, m.Name(), f.signature(m.Signature(), true)))
	}
	return n
}

func (f flattener) signature(s *types.Signature, withReceiver bool) *types.Signature {
	param := func(v *types.Var) *types.Var { return types.NewParam(token.NoPos, f.flat, "", f.copy(v.Type())) }
	tuple := func(t *types.Tuple) *types.Tuple { return types.NewTuple(each(t.Variables(), param)...) }
	ofReceiver, own := f.typeParams(s.RecvTypeParams()), f.typeParams(s.TypeParams())
	var receiver *types.Var
	if withReceiver {
		receiver = param(s.Recv())
	}
	return types.NewSignatureType(receiver, ofReceiver, own, tuple(s.Params()), tuple(s.Results()), s.Variadic())
}

func (f flattener) typeParams(list *types.TypeParamList) []*types.TypeParam {
	params := each(list.TypeParams(), func(p *types.TypeParam) *types.TypeParam {
		c := types.NewTypeParam(types.NewTypeName(token.NoPos, f.flat, p.Obj().Name(), nil), nil)
		f.copies[p] = c
		return c
	})
	for i, p := range params { // a constraint may refer to a later parameter
		p.SetConstraint(f.copy(list.At(i).Constraint()))
	}
	return params
}

func each[T any](all iter.Seq[T], change func(T) T) (changed []T) {
	for x := range all {
		changed = append(changed, change(x))
	}
	return changed
}
