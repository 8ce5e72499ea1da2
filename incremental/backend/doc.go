// Package backend is the storage of a repository: the interface [Place], its read-only side [Source], and [Dir], the
// implementation for a local or mounted directory. It stores named files and blobs, and does not interpret them.
//
//	place := backend.Answering(backend.Dir("/srv/backup"), backend.Limits{Read: time.Minute})
//	err := backend.WriteFile(ctx, place, "standby/id", status)
//
// Promises of every Place:
//
//   - No reader sees a part of a file that Put or Create writes. Only Extend and Append write in place.
//   - Create and Publish never replace a file: of several callers on any hosts, one succeeds. [ProveExclusive] tests
//     that for a mount or a server.
//   - No symbolic link inside the repository is followed.
//   - It can do what [AbilitiesOf] reports: append, rename, create exclusively. Callers ask with [Require] before they
//     write.
//
// [Answering] adds timeouts for a mount that hangs. A [Lock] excludes other processes from a directory.
package backend
