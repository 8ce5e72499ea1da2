package graph

import "zodbrepl/filestorage"

// Has reports whether an object is the item, or one of the parts that were found so far.
func (p *Parts) Has(oid filestorage.OID) bool { return p.isOwn[oid] }
