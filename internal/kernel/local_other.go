//go:build !linux

package kernel

import "os"

func IsLocal(*os.File) bool { return false }
