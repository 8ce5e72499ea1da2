// Package zconfig compares internal/zconfig with the real ZConfig, and the paths that zodbrepl init writes with
// the files that the real ZEO opens.
package zconfig
