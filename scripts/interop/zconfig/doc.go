// Package zconfig compares internal/zodb/zconfig with the real ZConfig, and the paths that zodbrepl init writes with
// the files that the real ZEO opens.
package zconfig
