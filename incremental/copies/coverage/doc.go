// Package coverage determines for status how far back a copy reaches, which older chains it could get from another
// copy, whether anybody prunes it, and whether a prune frees space there.
//
// It judges by the names of files, and for a bucket by the audit's records, since listing a long history there costs
// money. So its results inform a person, and are no evidence for removing data: package catalog gives that.
package coverage
