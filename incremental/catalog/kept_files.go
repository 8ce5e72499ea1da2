package catalog

import (
	"zodbrepl/incremental/catalog/readonce"
	"zodbrepl/incremental/repository"
)

// KeptFiles tells the store of a command (see package readonce) which increments to keep while chains are read from
// the newest to the oldest. A chain that begins with a patch is read from the files of the earlier chains. The zero
// value keeps nothing.
type KeptFiles struct {
	copy    string           // that has the files
	root    repository.Stamp // the whole full backup with which they begin
	release func()
}

// Prepare is called before a chain is read. It frees the files that this chain does not need. mayContinue reports that
// an earlier chain may be read after it.
func (k *KeptFiles) Prepare(c *Catalog, chain repository.Stamp, mayContinue bool) {
	if readonce.StoreOf(c.Source()) == nil {
		return
	}
	root := chain
	for base := range BasesOf(c.Past).Below(chain) {
		root = base
	}
	if root == k.root && c.Source().String() == k.copy {
		return
	}

	k.Free()
	_, isUnion := c.Source().(*Union) // it reads each file twice
	if !isUnion && (root == chain || !mayContinue) {
		return
	}
	var largest int64 // of the Data.fs files that may need the scratch directory too
	for _, other := range c.Chains {
		largest = max(largest, other.End())
	}
	*k = KeptFiles{copy: c.Source().String(), root: root, release: readonce.KeepIncrements(c.Source(), largest)}
}

// Free frees all files.
func (k *KeptFiles) Free() {
	if k.release != nil {
		k.release()
	}
	*k = KeptFiles{}
}
