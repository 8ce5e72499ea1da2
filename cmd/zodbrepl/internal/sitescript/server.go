package sitescript

import (
	"cmp"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/zconfig"
)

// LiveOptions returns the options with which restore_objects.py writes to a Data.fs: through its ZEO server, or into
// the file if no process has that open. blobs may be "".
func LiveOptions(data, blobs string) []any {
	pid, isHeld, err := filestorage.LockHolder(data)
	if err == nil && !isHeld {
		if blobs == "" {
			return []any{"--data", data}
		}
		return []any{"--data", data, "--blobs", blobs}
	}

	server, _ := zconfig.RunningServer(pid, data)
	options := []any{"--server", cmp.Or(server.Address, fault.ZEOAddress)}
	if server.Storage != "" && server.Storage != "1" {
		options = append(options, "--server-storage", server.Storage)
	}
	return options
}
